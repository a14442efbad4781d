package importer

import (
	"slices"
	"strconv"
	"time"
)

// absolute rewrites a command's relative expiry as a Unix time, counted from base. Redis before 7 replicates and logs
// relative expiries. The node can't use them, since it runs imported commands with a frozen clock, and possibly long
// after the source did. name is the command name in upper case. absolute returns nil if the command has no relative
// expiry.
func absolute(name string, words [][]byte, base func() time.Time) [][]byte {
	if len(words) < 3 {
		return nil
	}
	when := func(word []byte, seconds bool) []byte {
		n, err := strconv.ParseInt(string(word), 10, 64)
		if err != nil || n > 1<<50 || n < -1<<50 {
			return word
		}
		if seconds {
			n *= 1000
		}
		return strconv.AppendInt(nil, n+base().UnixMilli(), 10)
	}
	key, options := words[1], 0
	switch name {
	case "EXPIRE", "PEXPIRE":
		return append([][]byte{[]byte("PEXPIREAT"), key, when(words[2], name == "EXPIRE")}, words[3:]...)
	case "HEXPIRE", "HPEXPIRE":
		return append([][]byte{[]byte("HPEXPIREAT"), key, when(words[2], name == "HEXPIRE")}, words[3:]...)
	case "SETEX", "PSETEX":
		if len(words) != 4 {
			return nil
		}
		return [][]byte{[]byte("SET"), key, words[3], []byte("PXAT"), when(words[2], name == "SETEX")}
	case "RESTORE":
		if len(words) < 4 || string(words[2]) == "0" || slices.ContainsFunc(words[4:], func(w []byte) bool { return named(w, "ABSTTL") }) {
			return nil
		}
		return append([][]byte{words[0], key, when(words[2], false), words[3], []byte("ABSTTL")}, words[4:]...)
	case "SET":
		options = 3
	case "GETEX", "HGETEX", "HSETEX":
		options = 2
	case "MSETEX":
		n, err := strconv.Atoi(string(words[1]))
		if err != nil || n < 0 || n > len(words) {
			return nil
		}
		options = 2 + 2*n
	default:
		return nil
	}
	for i := options; i+1 < len(words) && !named(words[i], "FIELDS"); i++ {
		if named(words[i], "IFEQ") || named(words[i], "IFNE") { // a value follows
			i++
		} else if seconds := named(words[i], "EX"); seconds || named(words[i], "PX") {
			words = slices.Clone(words)
			words[i], words[i+1] = []byte("PXAT"), when(words[i+1], seconds)
			return words
		}
	}
	return nil
}

// conditionFirst moves a condition such as NX that follows the fields of HPEXPIREAT in front of them. Redis 8.4 accepts
// and replicates both orders, but the node, like Redis 7.4, accepts only one. Other commands are returned as they are.
func conditionFirst(name string, words [][]byte) [][]byte {
	const fields = 3 // The position of FIELDS.
	if name != "HPEXPIREAT" || len(words) < fields+2 || !named(words[fields], "FIELDS") {
		return words
	}
	n, err := strconv.Atoi(string(words[fields+1]))
	if err != nil || n < 1 || n >= len(words)-fields-2 {
		return words
	}
	end := fields + 2 + n
	return slices.Concat(words[:fields], words[end:], words[fields:end])
}
