package compare

// WithoutSeriesSizes hides the fields of TS.INFO that depend on how a server stores samples.
type WithoutSeriesSizes struct{ Conn }

// Do is like Conn.Do, with these fields set to 0.
func (c WithoutSeriesSizes) Do(commands ...[]string) ([]Value, error) {
	replies, err := c.Conn.Do(commands...)
	for _, reply := range replies {
		for i, v := range reply.List {
			if v.Text == "memoryUsage" || v.Text == "chunkCount" {
				reply.List[i+1].Text = "0"
			}
		}
	}
	return replies, err
}
