// Package writestream carries one client's writes from a replica to a session on the primary.
//
// The simple way is a remote call for each pipeline. But a call needs several goroutines on both nodes, and the primary then
// executes its commands singly, each with a commit of its own. A write stream is instead a stream of the connection that handoffs
// use (package multiplex). The primary's event loops serve it like a client, so its commands share batches with all others, and the
// replica's event loop sends and receives without a goroutine.
//
// The replica sends one call at a time, in RESP: a header, and then the commands. The header has the session's settings if they
// have changed. The primary answers with frames. A frame has the replies of one batch, and what the replica must know about that
// batch, such as the log entry that later reads wait for.
//
// What must hold:
//
//   - The primary executes nothing after a command that it has refused. It sends the reason in a last frame, and ends the session.
//   - The primary closes its sending side only after it has answered every command that it has executed. So an orderly end of the
//     stream says that the unanswered commands had no effect. After any other failure their outcome is unknown (guarantee P8).
//   - A stream is opened for one token, and with one view of the replica. The opening waits until the primary's view is as new, and
//     compares the two nodes' metadata. When the replica has another view, it opens another stream.
//   - When either node's view changes, that node checks its peer again before it acts on the next message.
package writestream
