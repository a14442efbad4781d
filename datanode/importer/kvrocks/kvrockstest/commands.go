package kvrockstest

import (
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// command is an entry of the fake server's command table.
type command struct {
	args  int // minimum number of arguments, including the name
	admin bool
	since int // first version with the command, such as 210 for 2.10
	run   func(s *Server, c *client, args []string)
}

// commands returns the command table, indexed by lower-case name.
func commands() map[string]command {
	table := map[string]command{
		"ping":           {1, false, 0, func(_ *Server, c *client, _ []string) { c.simple("PONG") }},
		"select":         {2, false, 0, (*Server).selectDB},
		"info":           {1, false, 0, (*Server).info},
		"namespace":      {3, true, 0, (*Server).namespaceCommand},
		"config":         {3, true, 0, (*Server).config},
		"cluster":        {2, false, 0, (*Server).clusterNodes},
		"clusterx":       {3, true, 0, (*Server).setTopology},
		"scan":           {2, false, 0, (*Server).scan},
		"type":           {2, false, 0, onKey(func(_ *Server, c *client, r row, _ []string) { c.simple(r.value.kind) })},
		"exists":         {2, false, 0, (*Server).exists},
		"pexpiretime":    {2, false, 208, onKey(expireTime)},
		"dump":           {2, false, 209, onKey(dump)},
		"pollupdates":    {2, true, 210, (*Server).pollUpdates},
		"get":            {2, false, 0, onKey(get)},
		"lrange":         {4, false, 0, ofKind("list", items)},
		"smembers":       {2, false, 0, ofKind("set", items)},
		"hgetall":        {2, false, 0, ofKind("hash", items)},
		"zrange":         {5, false, 0, ofKind("zset", scored)},
		"json.get":       {2, false, 207, ofKind("ReJSON-RL", func(c *client, v *Value, _ []string) { c.bulk(v.text) })},
		"sirangebyvalue": {7, false, 0, ofKind("sortedint", sortedInts)},
		"ts.info":        {2, false, 0, onSeries((*series).writeInfo)},
		"ts.range":       {6, false, 0, onSeries((*series).writeRange)},
		"xrange":         {4, false, 0, ofKind("stream", streamRange)},
		"xpending":       {6, false, 210, ofKind("stream", func(c *client, v *Value, args []string) { v.stream.group(args[2]).writePending(c.writer, args) })},
		"xinfo":          {3, false, 0, (*Server).streamInfo},
		"pttl":           {2, false, 0, onKey(timeLeft)},
		"getbit":         {3, false, 0, ofKind("bitmap", getBit)},
		"bitcount":       {4, false, 0, ofKind("bitmap", bitCount)},
		"bitfield_ro":    {5, false, 208, ofKind("bitmap", bitField)},
	}
	maps.Copy(table, writeCommands())
	return table
}

func (s *Server) execute(c *client, args []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := strings.ToLower(args[0])
	s.commands[name]++
	if name == "auth" {
		s.auth(c, args)
		return
	}
	cmd, known := s.table[name]
	switch {
	case !known || cmd.since > s.version():
		c.fail("ERR unknown command `" + args[0] + "`, with args beginning with: " + quoted(args[1:]))
	case c.in == nil:
		c.fail("NOAUTH Authentication required.")
	case len(args) < cmd.args:
		c.fail("ERR wrong number of arguments")
	case cmd.admin && !c.admin:
		c.fail("ERR admin permission required to perform the command")
	case s.topology.redirection(name, args) != "":
		c.fail(s.topology.redirection(name, args))
	default:
		cmd.run(s, c, args)
	}
}

func quoted(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return "`" + strings.Join(args, "`, `") + "`"
}

func (s *Server) auth(c *client, args []string) {
	token := func(n *namespace) bool { return n.token != "" && n.token == args[1] }
	switch i := slices.IndexFunc(s.namespaces, token); {
	case len(args) != 2:
		c.fail("ERR wrong number of arguments")
	case i > 0:
		c.in, c.admin = s.namespaces[i], false
		c.simple("OK")
	case s.Password == "":
		c.fail("ERR Client sent AUTH, but no password is set")
	case args[1] != s.Password:
		c.fail("ERR Invalid password")
	default:
		c.in, c.admin = s.namespaces[0], true
		c.simple("OK")
	}
}

// selectDB changes nothing, unless redis-databases is set. Kvrocks 2.15 then keeps each database in a hidden namespace.
func (s *Server) selectDB(c *client, args []string) {
	if count := number(s.setting("redis-databases")); count > 0 {
		if db := number(args[1]); db < 0 || db >= count {
			c.fail("ERR DB number is out of range")
			return
		}
		name := strings.Replace("db"+args[1], "db0", Default, 1)
		if !slices.ContainsFunc(s.namespaces, func(n *namespace) bool { return n.name == name }) {
			s.namespaces = append(s.namespaces, &namespace{name: name, rows: map[string]row{}})
		}
		c.in = s.findNamespace(name)
	}
	c.simple("OK")
}

func (s *Server) info(c *client, _ []string) {
	keys := 0
	for _, n := range s.namespaces {
		keys += len(n.keys)
	}
	mode, clustered := "standalone", 0
	if s.setting("cluster-enabled") == "yes" {
		mode, clustered = "cluster", 1
	}
	process, role := s.process, "master"
	if c.replica {
		process, role = replicaProcess, "slave\r\nmaster_link_status:up"
	}
	c.bulk(fmt.Sprintf("# Server\r\nversion:%s\r\nkvrocks_version:%[1]s\r\nredis_version:4.0.0\r\nredis_mode:%s\r\nprocess_id:%d\r\nuptime_in_seconds:%d\r\n\r\n"+
		"# Persistence\r\nloading:0\r\nis_compacting:no\r\n\r\n# Replication\r\nrole:%s\r\nconnected_slaves:0\r\n\r\n"+
		"# CommandStats\r\ncmdstat_publish:calls=%d,usec=0,usec_per_call=0\r\n\r\n# Cluster\r\ncluster_enabled:%d\r\n\r\n"+
		"# Keyspace\r\nlast_dbsize_scan_timestamp:0\r\ndb0:keys=0,expires=0,avg_ttl=0,expired=0\r\nsequence:%d\r\n\r\n# RocksDB\r\nestimate_keys[metadata]:%d\r\n",
		s.versionText(), mode, process, int(time.Since(s.started).Seconds()), role, s.commands["publish"], clustered, s.sequence, keys))
}

// setting returns a value of the configuration, or "" if Kvrocks has no such key.
func (s *Server) setting(name string) string {
	if value, set := s.settings[name]; set {
		return value
	}
	return map[string]string{"cluster-enabled": map[bool]string{true: "yes", false: "no"}[s.Slots], "max-bitmap-to-string-mb": "16"}[name]
}

func (s *Server) config(c *client, args []string) {
	if value := s.setting(args[2]); value != "" {
		c.bulkArray(args[2], value)
		return
	}
	c.array(0)
}

func (s *Server) namespaceCommand(c *client, args []string) {
	i := slices.IndexFunc(s.namespaces, func(n *namespace) bool { return n.name == args[2] })
	switch verb := strings.ToLower(args[1]); {
	case s.setting("redis-databases") != "":
		c.fail("ERR namespace command is not allowed when redis-databases > 0")
	case verb == "get" && args[2] == "*":
		list := []string{}
		for _, n := range slices.SortedFunc(slices.Values(s.namespaces[1:]), func(a, b *namespace) int { return strings.Compare(a.token, b.token) }) {
			list = append(list, n.name, n.token)
		}
		c.bulkArray(append(list, Default, s.Password)...)
	case verb == "get" && i > 0:
		c.bulk(s.namespaces[i].token)
	case verb == "get":
		c.null()
	case verb == "del" && i > 0:
		s.namespaces = slices.Delete(s.namespaces, i, i+1)
		c.simple("OK")
	case len(args) != 4 || verb != "add" && verb != "set":
		c.fail("ERR NAMESPACE subcommand must be one of GET, SET, DEL, ADD and CURRENT")
	case s.Password == "":
		c.fail("ERR forbidden to add namespace when requirepass was empty")
	case i < 0:
		s.namespaces = append(s.namespaces, &namespace{name: args[2], token: args[3], rows: map[string]row{}})
		c.simple("OK")
	case verb == "add" && s.namespaces[i].token != args[3]:
		c.fail("ERR the namespace already exists")
	default:
		s.namespaces[i].token = args[3]
		c.simple("OK")
	}
}

// scan implements SCAN. It returns keys in order. As in Kvrocks, a cursor refers to an entry in a ring buffer that all
// clients share.
func (s *Server) scan(c *client, args []string) {
	most := 20
	for i := 2; i+1 < len(args); i += 2 {
		if strings.EqualFold(args[i], "count") {
			most, _ = strconv.Atoi(args[i+1])
		}
	}
	from := 0
	if number, err := strconv.ParseUint(args[1], 10, 64); err == nil && number != 0 {
		if at := s.cursors[number%cursorsMax]; at.number == number {
			i, _ := slices.BinarySearch(c.in.keys, at.key)
			from = min(i+1, len(c.in.keys)) // Kvrocks steps over one row, even if the cursor's key has been deleted
		}
	}
	keys := []string{}
	for _, key := range c.in.keys[from:] {
		if len(keys) == most {
			break
		}
		if _, ok := c.in.row(key); ok {
			keys = append(keys, key)
		}
	}
	next := "0"
	if len(keys) == most {
		s.cursor++
		s.cursors[s.cursor%cursorsMax] = cursor{s.cursor, keys[most-1]}
		next = u64(s.cursor)
	}
	c.array(2)
	c.bulk(next)
	c.bulkArray(keys...)
}

func (s *Server) exists(c *client, args []string) {
	n := int64(0)
	for _, key := range args[1:] {
		if _, ok := c.in.row(key); ok {
			n++
		}
	}
	c.integer(n)
}

// onKey adapts a command that reads the key args[1], and sends the reply for a missing key itself.
func onKey(run func(*Server, *client, row, []string)) func(*Server, *client, []string) {
	return func(s *Server, c *client, args []string) {
		r, ok := c.in.row(args[1])
		switch {
		case ok:
			run(s, c, r, args)
		case strings.EqualFold(args[0], "type"):
			c.simple("none")
		case strings.EqualFold(args[0], "pexpiretime"), strings.EqualFold(args[0], "pttl"):
			c.integer(-2)
		default:
			c.null()
		}
	}
}

func expireTime(_ *Server, c *client, r row, _ []string) {
	if r.expireMS == 0 {
		c.integer(-1)
		return
	}
	c.integer(r.expireMS)
}

func timeLeft(_ *Server, c *client, r row, _ []string) {
	if r.expireMS == 0 {
		c.integer(-1)
		return
	}
	c.integer(r.expireMS - time.Now().UnixMilli())
}

const wrongType = "ERR Invalid argument: WRONGTYPE Operation against a key holding the wrong kind of value"

func get(s *Server, c *client, r row, _ []string) {
	switch {
	case s.isBitmapTooLarge(&r.value):
		c.fail(bitmapTooLarge)
	case r.value.kind == "string", r.value.kind == "bitmap":
		c.bulk(r.value.text)
	default:
		c.fail(wrongType)
	}
}

func dump(s *Server, c *client, r row, _ []string) {
	if s.isBitmapTooLarge(&r.value) {
		c.fail(bitmapTooLarge)
		return
	}
	b, ok := r.value.dump(s.version())
	if !ok {
		c.fail("ERR Invalid or Not supported object type")
		return
	}
	c.bulk(string(b))
}

// ofKind adapts a command for keys of one type, and handles missing keys and keys of other types.
func ofKind(kind string, run func(*client, *Value, []string)) func(*Server, *client, []string) {
	return func(_ *Server, c *client, args []string) {
		r, ok := c.in.row(args[1])
		switch {
		case !ok && kind == "ReJSON-RL":
			c.null()
		case !ok && kind == "bitmap":
			run(c, &Value{}, args)
		case !ok:
			c.array(0)
		case r.value.kind != kind:
			c.fail(wrongType)
		default:
			run(c, &r.value, args)
		}
	}
}

// items replies with all elements of a collection.
func items(c *client, v *Value, _ []string) { c.bulkArray(v.items...) }

func scored(c *client, v *Value, _ []string) {
	c.array(2 * len(v.items))
	for i, item := range v.items {
		score := strconv.FormatFloat(v.scores[i], 'g', 17, 64)
		if math.IsInf(v.scores[i], 0) {
			score = strings.ToLower(strings.TrimPrefix(score, "+"))
		}
		c.bulkPair(item, score)
	}
}

// sortedInts implements SIRANGEBYVALUE key from +inf LIMIT 0 n, where from is "-inf" or an exclusive bound such as
// "(5".
func sortedInts(c *client, v *Value, args []string) {
	most, _ := strconv.Atoi(args[6])
	after, err := strconv.ParseUint(strings.TrimPrefix(args[2], "("), 10, 64)
	found := []string{}
	for _, item := range v.items {
		if id, _ := strconv.ParseUint(item, 10, 64); (err != nil || id > after) && len(found) < most {
			found = append(found, item)
		}
	}
	c.bulkArray(found...)
}

func (s *Server) streamInfo(c *client, args []string) {
	r, ok := c.in.row(args[2])
	if !ok {
		c.fail("ERR no such key")
		return
	}
	if r.value.stream == nil {
		c.fail(wrongType)
		return
	}
	switch st := r.value.stream; strings.ToLower(args[1]) {
	case "stream":
		st.writeInfo(c.writer, args)
	case "groups":
		st.writeGroups(c.writer)
	default:
		st.writeConsumers(c.writer, args[3])
	}
}

func (s *Server) pollUpdates(c *client, args []string) {
	after, err := strconv.ParseUint(args[1], 10, 64)
	most, strict := 16, false
	for i := 2; i < len(args); i++ {
		switch strings.ToUpper(args[i]) {
		case "MAX":
			i++
			most, _ = strconv.Atoi(args[i])
		case "STRICT":
			strict = true
		}
	}
	if err != nil || most < 1 || most > 1000 {
		c.fail("ERR value is not an integer or out of range")
		return
	}
	batches, refusal := s.batchesSince(after, most, strict)
	if refusal != "" {
		c.fail(refusal)
		return
	}
	if n := len(batches); n > 0 {
		after = batches[n-1].sequence + uint64(batches[n-1].count) - 1
	}
	c.array(6)
	c.bulk("next_sequence")
	c.integer(int64(after))
	c.bulk("latest_sequence")
	c.integer(int64(s.sequence))
	c.bulk("updates")
	c.array(len(batches))
	for _, b := range batches {
		c.bulk(strings.ToUpper(hex.EncodeToString(b.bytes())))
	}
}
