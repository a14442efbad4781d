package admin

import (
	"encoding/json"
	"net"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// serveAccess answers a request for a namespace's data with the example of its operation.
func (n *lostNode) serveAccess(r *atollpb.AccessRequest, reply *atollpb.AccessResponse, options []grpc.CallOption) (err error) {
	if n.access != nil {
		sent, err := n.access(r)
		if sent {
			options[0].(grpc.PeerCallOption).PeerAddr.Addr = &net.TCPAddr{}
		}
		if err != nil {
			return err
		}
	}
	operations := []string{
		"", "list-keys", "get-key", "list-largest-keys", "count-keys", "delete-keys", "", "run-command", "list-commands", "get-slowlog", "get-slowlog-arguments",
	}
	reply.Result, err = json.Marshal(dataExamples()[operations[r.Op]].response)
	return err
}
