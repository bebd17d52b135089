// Leases /jobs/17, writes three times, and releases the lease. Run it with: go run worker.go
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const api, ttl = "http://127.0.0.1:8080", 15 * time.Second
const scope = "/jobs/17" // a scope that a route produces, or a name that it declares

var (
	start = time.Now()
	until atomic.Int64 // nanoseconds since start: both readings are monotonic
	token string
)

// Returns the status, the Fencing-Result and the body. Without a response: 0, and the reason as the body.
func call(ctx context.Context, method, path, body string) (int, string, []byte) {
	request, err := http.NewRequestWithContext(ctx, method, api+path, strings.NewReader(body))
	if err != nil {
		log.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	if token != "" {
		request.Header.Set("Fencing-Token", token)
		request.Header.Set("Fencing-Token-Scope", url.PathEscape(scope))
	}
	// An http.Client would follow a redirect with a GET, and report its success.
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		return 0, "", []byte("no response: " + err.Error())
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, "", []byte("no response: " + err.Error())
	}
	return response.StatusCode, response.Header.Get("Fencing-Result"), data
}

func work(held context.Context) error {
	for step := 1; step <= 3; step++ {
		if int64(time.Since(start)) >= until.Load() {
			return fmt.Errorf("the lease is lost")
		}
		status, result, body := call(held, "PUT", "/jobs/17/state", fmt.Sprintf("step %d", step))
		if result == "stale" || result == "superseded" {
			return fmt.Errorf("a newer owner has taken over")
		}
		if status/100 != 2 {
			return fmt.Errorf("the write failed: %d %s", status, body)
		}
	}
	return nil
}

func main() {
	ask, _ := json.Marshal(map[string]string{ // strings cannot make it fail
		"scope": scope,
		"ttl":   fmt.Sprintf("%dms", ttl.Milliseconds()),
		"wait":  "1m",
	})
	status, _, response := call(context.Background(), "POST", "/_fencing/leases", string(ask))
	if status != 201 {
		log.Fatalf("no lease: %d %s", status, response)
	}
	var lease struct{ Lease, Token string }
	if err := json.Unmarshal(response, &lease); err != nil {
		log.Fatal(err)
	}
	token = lease.Token
	path := "/_fencing/leases/" + lease.Lease

	held, lose := context.WithCancel(context.Background()) // also aborts requests in flight
	end := time.AfterFunc(ttl, lose)
	renew := func() {
		sent := time.Since(start)
		soon, cancel := context.WithTimeout(held, ttl/4)
		defer cancel()
		switch status, _, _ := call(soon, "POST", path+"/renew", ""); status {
		case 200:
			until.Store(int64(sent + ttl))
			end.Reset(sent + ttl - time.Since(start))
		case 410:
			lose()
		}
	}
	renew() // the wait may have taken longer than the TTL
	go func() {
		for range time.Tick(ttl / 3) {
			renew()
		}
	}()
	err := work(held)
	lose()
	soon, cancel := context.WithTimeout(context.Background(), ttl/4)
	defer cancel()
	call(soon, "DELETE", path, "")
	if err != nil {
		log.Fatal(err)
	}
}
