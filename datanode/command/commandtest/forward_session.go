package commandtest

import (
	"context"

	"github.com/atolldb/atoll/datanode/command"
)

// Visit implements command.Node.
func (n *Node) Visit(s command.ForwardOrigin) command.PrimarySession {
	if n.OnVisit == nil {
		return noVisit{}
	}
	return n.OnVisit(s)
}

// noVisit is a primary of an earlier release.
type noVisit struct{}

func (noVisit) Call(context.Context, [][][]byte, command.PrimaryCallOptions) (command.ForwardReply, error) {
	return command.ForwardReply{}, command.ErrSessionsUnsupported
}
func (noVisit) Unblock(bool) {}
func (noVisit) Close()       {}

// VisitOf is a visit at a bench of the same process.
type VisitOf struct {
	From  command.ForwardOrigin
	Guest *command.ForwardedSession
}

// Call implements command.Visit.
func (v *VisitOf) Call(ctx context.Context, calls [][][]byte, o command.PrimaryCallOptions) (command.ForwardReply, error) {
	defer context.AfterFunc(ctx, v.Guest.Leave)()
	r := v.Guest.Execute(ctx, v.From, calls, o)
	return r, ctx.Err()
}

// Unblock implements command.Visit.
func (v *VisitOf) Unblock(withError bool) { v.Guest.Unblock(withError) }

// Close implements command.Visit.
func (v *VisitOf) Close() { v.Guest.Close() }
