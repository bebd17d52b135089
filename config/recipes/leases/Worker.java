// Leases /jobs/17, writes three times, and releases the lease. Run it with: java Worker.java
import java.io.IOException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.*;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.concurrent.*;
import java.util.regex.Pattern;

class Worker {
  static final String API = "http://127.0.0.1:8080";
  // A scope that a route produces, or a name that it declares. Use Unicode escapes beyond ASCII:
  // Java 17 reads this file in the locale's encoding, so two workers could get different scopes.
  static final String SCOPE = "/jobs/17";
  static final long TTL_MS = 15_000;
  static final HttpClient HTTP =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

  static String lease, token;
  static volatile long until = System.nanoTime();

  static HttpResponse<String> call(String method, String path, String body, long timeoutMs)
      throws IOException, InterruptedException {
    var request = HttpRequest.newBuilder(URI.create(API + path))
        .method(method, BodyPublishers.ofString(body))
        .header("Content-Type", "application/json")
        .timeout(Duration.ofMillis(timeoutMs));
    if (token != null) {
      request.header("Fencing-Token", token);
      // URLEncoder writes a space as +, which the proxy would read as a plus sign.
      request.header("Fencing-Token-Scope", URLEncoder.encode(SCOPE, "UTF-8").replace("+", "%20"));
    }
    return HTTP.send(request.build(), BodyHandlers.ofString());
  }

  static void renew() {
    long sent = System.nanoTime();
    try {
      int status = call("POST", "/_fencing/leases/" + lease + "/renew", "", TTL_MS / 4).statusCode();
      if (status == 200) until = sent + TTL_MS * 1_000_000;
      if (status == 410) until = sent;
    } catch (IOException | InterruptedException e) {
      // The next renewal comes before the lease expires.
    }
  }

  static void write(String path, String body) throws IOException, InterruptedException {
    if (System.nanoTime() - until >= 0) throw new IllegalStateException("the lease is lost");
    var response = call("PUT", path, body, 60_000);
    var result = response.headers().firstValue("Fencing-Result").orElse("");
    if (result.equals("stale") || result.equals("superseded"))
      throw new IllegalStateException("a newer owner has taken over");
    if (response.statusCode() / 100 != 2)
      throw new IOException("the write failed: " + response.statusCode());
  }

  static String value(String json, String key) { // flat, and the values have no escapes
    var found = Pattern.compile("\"" + key + "\":\"([^\"]*)\"").matcher(json);
    return found.find() ? found.group(1) : null;
  }

  static String quote(String text) { // as JSON; a scope has no control characters
    return "\"" + text.replace("\\", "\\\\").replace("\"", "\\\"") + "\"";
  }

  public static void main(String[] args) throws Exception {
    var asked = "{\"scope\": " + quote(SCOPE) + ", \"ttl\": \"" + TTL_MS + "ms\", \"wait\": \"60s\"}";
    var response = call("POST", "/_fencing/leases", asked, 75_000);
    if (response.statusCode() != 201) throw new IllegalStateException("no lease: " + response.body());
    lease = value(response.body(), "lease");
    token = value(response.body(), "token");

    renew(); // the wait may have taken longer than the TTL
    var renewing = Executors.newSingleThreadScheduledExecutor();
    renewing.scheduleAtFixedRate(Worker::renew, TTL_MS / 3, TTL_MS / 3, TimeUnit.MILLISECONDS);
    try {
      for (int step = 1; step <= 3; step++) write("/jobs/17/state", "step " + step);
    } finally {
      renewing.shutdownNow();
      try {
        call("DELETE", "/_fencing/leases/" + lease, "", TTL_MS / 4);
      } catch (IOException e) {
        // The lease will expire.
      }
    }
  }
}
