package resp

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
)

// benchDocument has 1 KB, in 54 members and elements.
const benchDocument = `{"id":184467,"name":"Ada Example","email":"ada@example.com","active":true,"created":"2026-03-14T09:26:53Z",` +
	`"address":{"street":"12 Harbour Road","city":"Wellington","postcode":"6011","country":"NZ","position":[-41.2866,174.7756]},` +
	`"about":"Keeps bees, repairs bicycles, and has been a customer since the first shop opened near the harbour. Prefers to be ` +
	`contacted by email, and not before ten in the morning.","tags":["newsletter","wholesale","early-access","cycling"],` +
	`"orders":[{"id":90211,"item":"Touring tyre, 700 by 35","quantity":2,"price":48.5,"status":"delivered"},` +
	`{"id":90587,"item":"Brake pads for disc brakes","quantity":4,"price":17.25,"status":"delivered"},` +
	`{"id":91342,"item":"Waterproof pannier, 20 litres","quantity":1,"price":129,"status":"returned"},` +
	`{"id":92018,"item":"Chain lubricant for wet weather","quantity":3,"price":12.9,"status":"shipped"}],` +
	`"settings":{"language":"en-NZ","currency":"NZD","theme":"dark","notifications":{"email":true,"text":false}},` +
	`"referrer":null,"balance":1204.75,"visits":318}`

// BenchmarkJSONGet compares JSON.GET of a path with GET of a string that holds the same document, over a loopback
// connection. The two alternate, and the metric x-GET is the ratio of their median times. The paths lead to the start,
// the middle and the end of the document, of which the end is the worst case.
func BenchmarkJSONGet(b *testing.B) {
	for _, depth := range []int{1, 16} {
		for _, path := range []string{"$", "$.name", "$.address.city", "$.orders[2].price", "$.visits"} {
			b.Run(fmt.Sprintf("pipeline=%d/%s", depth, path), func(b *testing.B) {
				c := start(b, true, Limits{}).dial(b)
				if _, err := compare.NewConn(c).Do([]string{"SET", "text", benchDocument}, []string{"JSON.SET", "json", "$", benchDocument}); err != nil {
					b.Fatal(err)
				}
				get, jsonGet := timedPipeline(b, c, depth, "GET", "text"), timedPipeline(b, c, depth, "JSON.GET", "json", path)
				var gets, jsonGets []float64
				for b.Loop() {
					gets, jsonGets = append(gets, get()), append(jsonGets, jsonGet())
				}
				median := func(times []float64) float64 { slices.Sort(times); return times[len(times)/2] }
				b.ReportMetric(median(gets), "ns/GET")
				b.ReportMetric(median(jsonGets)/median(gets), "x-GET")
			})
		}
	}
}

// timedPipeline returns a function that sends a command depth times, and returns the nanoseconds per command.
func timedPipeline(b *testing.B, c *client, depth int, words ...string) func() float64 {
	replies, err := compare.NewConn(c).Do(words)
	if err != nil || replies[0].Kind != '$' || replies[0].Text == "[]" {
		b.Fatalf("%s: %v, %v", strings.Join(words, " "), replies, err)
	}
	_ = c.SetDeadline(time.Time{})
	request := slices.Repeat(compare.Encode(words), depth)
	reply := make([]byte, depth*len(fmt.Sprintf("$%d\r\n%s\r\n", len(replies[0].Text), replies[0].Text)))
	return func() float64 {
		began := time.Now()
		if _, err := c.Write(request); err != nil {
			b.Fatal(err)
		}
		if _, err := io.ReadFull(c, reply); err != nil {
			b.Fatal(err)
		}
		return float64(time.Since(began)) / float64(depth)
	}
}
