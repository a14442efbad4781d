package kvrockstest

// fieldExpiryCommands returns the commands for hash field expiries. Only recent versions of Kvrocks have them, so the
// stand-in has them only if its configuration sets hash-encoding-mode. They follow Kvrocks' source code, and are not part of
// TestConformance. Fields don't actually expire.
func fieldExpiryCommands() map[string]command {
	return map[string]command{
		"hpexpireat": {6, false, 0, update("hash", func(c *client, v *Value, args []string) {
			v.fieldExpiries = map[string]int64{}
			c.array(len(args[5:]))
			for _, field := range args[5:] {
				v.fieldExpiries[field] = number(args[2])
				c.integer(1)
			}
		})},
		"hpexpiretime": {5, false, 0, onKey(func(s *Server, c *client, r row, args []string) {
			if s.setting("hash-encoding-mode") == "legacy" {
				c.fail("ERR Invalid argument: hash field expiration is not supported by legacy hash encoding")
				return
			}
			c.array(len(args[4:]))
			for _, field := range args[4:] {
				if at, expires := r.value.fieldExpiries[field]; expires {
					c.integer(at)
				} else {
					c.integer(-1)
				}
			}
		})},
	}
}
