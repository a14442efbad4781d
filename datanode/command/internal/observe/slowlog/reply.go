package slowlog

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

// WriteReply writes the reply to SLOWLOG GET: the entries that List returns, with Redis' six fields each. For AdminScope the
// namespace is prefixed to the client's name, because client libraries reject a seventh field. namespaceName returns a
// namespace's name, or "" if it has been deleted.
func (l *Logs) WriteReply(out *family.Reply, scope uint64, count int64, namespaceName func(id uint64) string) {
	list := l.List(scope, count)
	out.Array(len(list))
	for i := range list {
		e := &list[i]
		id, name := e.id, e.ClientName
		if scope == AdminScope {
			id, name = e.nodeID, strings.TrimSuffix(namespaceName(e.Namespace)+" "+name, " ")
		}
		out.Array(6)
		out.Int(id)
		out.Int(e.At.Unix())
		out.Int(e.Took.Microseconds())
		out.Array(len(e.Args))
		for _, arg := range e.Args {
			out.BulkString(arg)
		}
		out.BulkString(e.Addr)
		out.BulkString(name)
	}
}
