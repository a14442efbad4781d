package commandtest

import (
	"context"

	"github.com/atolldb/atoll/datanode/command"
)

// Visit implements command.Node.
func (n *Node) Visit(s command.ForwardOrigin) command.PrimarySession {
	if n.OnVisit == nil {
		return unsupportedSession{}
	}
	return n.OnVisit(s)
}

// unsupportedSession acts like a primary that runs an older release without forwarded sessions.
type unsupportedSession struct{}

func (unsupportedSession) Call(context.Context, [][][]byte, command.PrimaryCallOptions) (command.ForwardReply, error) {
	return command.ForwardReply{}, command.ErrSessionsUnsupported
}
func (unsupportedSession) Unblock(bool) {}
func (unsupportedSession) Close()       {}

// LocalPrimarySession implements command.PrimarySession, the session that a replica opens on the primary for a client.
// The primary is another test node in the same process. Guest is the primary's end of the session.
type LocalPrimarySession struct {
	From  command.ForwardOrigin
	Guest *command.ForwardedSession
}

// Call implements command.PrimarySession.
func (v *LocalPrimarySession) Call(ctx context.Context, calls [][][]byte, o command.PrimaryCallOptions) (command.ForwardReply, error) {
	defer context.AfterFunc(ctx, v.Guest.Interrupt)()
	r := v.Guest.Execute(ctx, v.From, calls, o)
	return r, ctx.Err()
}

// Unblock implements command.PrimarySession.
func (v *LocalPrimarySession) Unblock(withError bool) { v.Guest.Unblock(withError) }

// Close implements command.PrimarySession.
func (v *LocalPrimarySession) Close() { v.Guest.Close() }
