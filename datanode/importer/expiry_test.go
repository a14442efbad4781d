package importer

import "testing"

// These are forms in which Redis 8 and Valkey 9 replicate and log commands, and which Redis 7.4 doesn't accept.
func TestCommandsOfNewerServers(t *testing.T) {
	m := newMove(t, Address{})
	err := m.importFile(logOf("HSETEX h FIELDS 3 a 1 b 2 NX 3 PXAT 33177117420000 FNX", "HPEXPIREAT h 33177117421000 FIELDS 2 a b gt",
		"HPEXPIREAT h 33177117422000 FIELDS 2 a NX", "HPEXPIREAT h 33177117423000 XX GT FIELDS 1 NX", "HPEXPIREAT h 33177117424000 FIELDS 1 b NX",
		"SET s hello", "SET s a IFDEQ 9555e8555c62dcfd", "SET t c", "BITOP DIFF1 s s t",
		"GEOADD g 1 1 in 9 9 out", "GEOSEARCHSTORE z g BYPOLYGON 3 0 0 8 0 0 8", "ZUNIONSTORE z 2 z g AGGREGATE COUNT"))
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"HEXPIRETIME h FIELDS 3 a b NX": "*3\r\n:33177117422\r\n:33177117421\r\n:33177117423\r\n",
		"GET s":                         "$1\r\n\x02\r\n",
		"ZMSCORE z in out":              "*2\r\n$1\r\n2\r\n$1\r\n1\r\n",
	} {
		if got := m.ask(line); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
