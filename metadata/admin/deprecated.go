package admin

import "net/http"

// Deprecated: Use Instrument.
func (m *Metrics) Around(h http.Handler, pattern func(*http.Request) string) http.Handler {
	return m.Instrument(h, pattern)
}
