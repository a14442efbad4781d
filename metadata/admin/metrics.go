package admin

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics is a prometheus.Collector that counts and times requests. Create it with NewMetrics.
type Metrics struct {
	requests  *prometheus.CounterVec
	durations *prometheus.HistogramVec
}

// NewMetrics returns counters of requests by operation, such as "GET /v1/namespaces", and status.
func NewMetrics() *Metrics {
	return &Metrics{
		requests:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "atoll_admin_requests_total", Help: "Admin API requests by operation and status. A request that matches no operation is labelled other."}, []string{"operation", "status"}),
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "atoll_admin_request_duration_seconds", Help: "Duration of admin API requests, excluding streams.", Buckets: []float64{.002, .01, .05, .25, 1, 5, 30}}, []string{"operation"}),
	}
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(c chan<- *prometheus.Desc) {
	m.requests.Describe(c)
	m.durations.Describe(c)
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(c chan<- prometheus.Metric) {
	m.requests.Collect(c)
	m.durations.Collect(c)
}

// Instrument wraps h so that its requests are counted. pattern returns a request's operation, or "" if none matches.
func (m *Metrics) Instrument(h http.Handler, pattern func(*http.Request) string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, operation := time.Now(), cmp.Or(pattern(r), "other")
		o := &observed{ResponseWriter: w, status: http.StatusOK}
		defer func() {
			m.requests.WithLabelValues(operation, strconv.Itoa(o.status)).Inc()
			if w.Header().Get("Content-Type") != "text/event-stream" {
				m.durations.WithLabelValues(operation).Observe(time.Since(began).Seconds())
			}
		}()
		h.ServeHTTP(o, r)
	})
}

// observed is a ResponseWriter that remembers the status.
type observed struct {
	http.ResponseWriter
	status int
}

// WriteHeader implements http.ResponseWriter.
func (o *observed) WriteHeader(status int) {
	o.status = status
	o.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController reach the underlying writer, which streams need to set their deadlines.
func (o *observed) Unwrap() http.ResponseWriter { return o.ResponseWriter }
