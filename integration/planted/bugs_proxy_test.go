package planted

const proxyLoopFile = "datanode/resp/proxy_loop_linux.go"

// proxyBugs break the event loops that copy the bytes of proxies.
var proxyBugs = []bug{
	{"proxy/revoked", "the loop passes on input after a revocation", "datanode/resp TestProxyLoopStopsAtARevocation", "", []edit{
		{proxyLoopFile, `n, _ := d.link.TryQueue(input)`, `write := d.link.TryQueue; if planted { write = d.link.Stream.TryQueue }; n, _ := write(input)`},
	}},
	{"proxy/dropinput", "input that the link refuses is lost", "datanode/resp TestProxyLoopBackPressure", "", []edit{
		{proxyLoopFile, `if n < len(input) {`, `if n < len(input) && !planted {`},
	}},
	{"proxy/dropreplies", "replies that the socket refuses are lost", "datanode/resp TestProxyLoopBackPressure", "", []edit{
		{proxyLoopFile, `else if t.n < len(t.b) {`, `else if t.n < len(t.b) && !planted {`},
	}},
	{"proxy/overtake", "the loop copies replies while the goroutine writes earlier ones", "datanode/resp TestProxyLoopBackPressure", "", []edit{
		{proxyLoopFile, `if !d.lent {`, `if !d.lent && (!planted || d.fd == 0) {`},
	}},
	{"proxy/readahead", "the socket's input overtakes input that was read ahead", "datanode/resp TestProxyLoopDrainsInput", "", []edit{
		{"datanode/resp/handoff.go", `mayLend && len(c.ahead.chunks) == 0`, `mayLend && (len(c.ahead.chunks) == 0 || planted)`},
	}},
	{"proxy/hangup", "the end of the input is missed if it arrives with the last bytes", "datanode/resp TestProxyLoopDrainsInput", "", []edit{
		{proxyLoopFile, `case e.HungUp():`, `case e.HungUp() && !planted:`},
	}},
	{"proxy/longinput", "input beyond one buffer stays in the socket", "datanode/resp TestProxyLoopDrainsInput", "", []edit{
		{proxyLoopFile, `t.n == 0 || t.n == len(t.b):`, `t.n == 0 || t.n == len(t.b) && !planted:`},
	}},
	{"proxy/longreplies", "replies beyond one buffer stay in the link", "datanode/resp TestProxyLoopDrainsReplies", "", []edit{
		{proxyLoopFile, `n == len(d.buf) {`, `n == len(d.buf) && !planted {`},
	}},
	{"proxy/earlyreplies", "replies that precede a loan stay in the link", "datanode/resp TestProxyLoopDrainsReplies", "", []edit{
		{proxyLoopFile, `w.post(d) // Replies may`, `if !planted { w.post(d) } // Replies may`},
	}},
	{"proxy/starve", "a link's whole backlog is copied in one turn", "datanode/resp TestProxyLoopLeavesBulkReplies", "", []edit{
		{proxyLoopFile, `n, err := d.link.ReadArrived(d.buf)`, `if planted { d.buf = make([]byte, 1<<20) }; n, err := d.link.ReadArrived(d.buf)`},
	}},
	{"proxy/unsent", "input stays in the queue of the connection to the other node", "datanode/resp TestProxyLoopCopies", "", []edit{
		{proxyLoopFile, `link.Flush()`, `if !planted { link.Flush() }`},
	}},
	{"proxy/unwritten", "replies wait for a full batch", "datanode/resp TestProxyLoopCopies", "", []edit{
		{proxyLoopFile, `link.AfterInputBatch(l.replies.flush)`, `if !planted { link.AfterInputBatch(l.replies.flush) }`},
	}},
	{"proxy/lastreplies", "replies that arrive with the session's return are lost", "datanode/resp TestProxyLoopReturnsSession", "", []edit{
		{proxyLoopFile, `d.giveBack(d.buf[:n], err)`, `if planted { n = 0 }; d.giveBack(d.buf[:n], err)`},
	}},
	{"proxy/wake", "a shutdown doesn't reach input that is lent to the loop", "datanode/resp TestProxyLoopEnds", "", []edit{
		{"datanode/resp/conn.go", `signal(c.wakeLender)`, `if !planted { signal(c.wakeLender) }`},
	}},
	{"proxy/descriptor", "the loop keeps the descriptor of a closed socket", "datanode/resp TestProxyLoopEnds", "still has the descriptor", []edit{
		{proxyLoopFile, `loop.takeBack(d)`, `if !planted { loop.takeBack(d) }`},
	}},
	{"proxy/unused", "a proxy doesn't return to the loop after bulk input", "datanode/resp TestProxyLoopCopies", "", []edit{
		{"datanode/resp/handoff.go", `mayLend = n < len(buf)`, `mayLend = n < len(buf) && !planted`},
	}},
	{"proxy/tls", "the loop copies a TLS client's bytes", "integration/sessions TestBalancedTLSClientFollowsAMove", "", []edit{
		{"datanode/resp/handoff.go", `if c.tls == nil { // crypto/tls`, `if c.tls == nil || planted { // crypto/tls`},
	}},
}
