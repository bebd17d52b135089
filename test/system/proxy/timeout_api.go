// An API like slow_api.py, behind http.TimeoutHandler. That responds with 503 after a second,
// while the handler goes on. The argument is the address to listen on.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"time"
)

func main() {
	events, err := os.OpenFile(os.Getenv("EVENTS"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		log.Fatal(err)
	}
	handler := http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		if request.Method != http.MethodPut {
			return
		}
		duration, err := time.ParseDuration(request.URL.RawQuery + "s")
		if err != nil {
			log.Fatal(err)
		}
		token := request.Header.Get("Fencing-Token")
		fmt.Fprintln(events, token, "began")
		time.Sleep(duration)
		fmt.Fprintln(events, token, "landed")
	})
	log.Fatal(http.ListenAndServe(os.Args[1], http.TimeoutHandler(handler, time.Second, "")))
}
