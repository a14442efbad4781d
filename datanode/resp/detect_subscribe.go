package resp

import (
	"bytes"

	"github.com/tidwall/redcon"
)

var wordSubscribe = []byte("subscribe")

// namesSubscribe reports whether b starts with the name of a command of the SUBSCRIBE family. Those names have up to
// three letters before "subscribe", as PUNSUBSCRIBE does.
func namesSubscribe(b []byte) bool {
	if len(b) < len(wordSubscribe) {
		return false
	}
	switch b[0] | 0x20 { // Convert to lower case.
	case 's', 'p', 'u':
	default:
		return false
	}
	for i := range min(4, len(b)-len(wordSubscribe)+1) {
		if bytes.EqualFold(b[i:i+len(wordSubscribe)], wordSubscribe) {
			return true
		}
	}
	return false
}

// mentionsSubscribe reports whether any line of the raw input b starts with the name of a command of the SUBSCRIBE
// family.
func mentionsSubscribe(b []byte) bool {
	for {
		if namesSubscribe(b) {
			return true
		}
		i := bytes.IndexByte(b, '\n')
		if i < 0 {
			return false
		}
		b = b[i+1:]
	}
}

// subscribes reports whether any of the commands is of the SUBSCRIBE family.
func subscribes(cmds []redcon.Command) bool {
	for i := range cmds {
		if namesSubscribe(cmds[i].Args[0]) {
			return true
		}
	}
	return false
}
