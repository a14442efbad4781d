package resp

// shortLivedMax is the maximum number of upcoming connections that are predicted to be short-lived.
const shortLivedMax = 128

// shortLivedPredictor guesses whether a new connection will close after a few pipelines. Moving such a connection to an event loop
// is wasted, while a connection of a pool should move at once. Clients that connect for each request open one connection for each
// that they close, so every short-lived connection predicts one more.
type shortLivedPredictor struct {
	expected int
}

// recordShortLived notes that a short-lived connection has closed.
func (p *shortLivedPredictor) recordShortLived() {
	p.expected = min(p.expected+1, shortLivedMax)
}

// predictNext is called once for each new connection.
func (p *shortLivedPredictor) predictNext() (shortLived bool) {
	if p.expected == 0 {
		return false
	}
	p.expected--
	return true
}
