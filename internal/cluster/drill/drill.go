// Package drill names the destination at which backups go on after a drill has taken the former one over.
package drill

import "strings"

// NextDestination returns the destination that the diagnosis recommends, and that restores look for. It is inside the former one, so it
// needs no other volume or credentials.
func NextDestination(former string) string {
	path, query := former, ""
	if i := strings.IndexByte(former, '?'); i >= 0 && !strings.HasPrefix(former, "/") {
		path, query = former[:i], former[i:]
	}
	return strings.TrimRight(path, "/") + "/after-drill" + query
}
