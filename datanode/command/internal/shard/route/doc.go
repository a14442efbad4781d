// Package route executes a client's commands on the shards of its namespace, wherever they are.
//
// A plain client's session runs on the primary of the group that owns slot 0, its home. The home checks each command and
// charges it to the rates. Its Router divides the command into parts, one for each shard, sends the parts to their
// primaries, and merges the replies. A cluster client finds its keys by itself, so its Router only gets the commands
// without keys, and covers the shards of its own node. As in Redis Cluster, queries of time series by label cover all shards.
//
// The simple way is one remote call for each part. That costs several times as much as the command, and leaves no place
// for watched keys and invalidations. So a Router has a link to each group: a stream of the connection that handoffs use,
// with a routed session at the other end, which event loops serve like any client. A whole pipeline is sent before its
// first reply is read, so the groups work in parallel. The link to the node's own group is a stream too, which spares
// every mechanism here a second, local form. Commands that need only one local shard bypass the Router.
//
// What must hold:
//
//   - The client gets its replies in order, and each shard executes its parts in order.
//   - A routed session that can't execute a part refuses it and ends, so no later part overtakes it. Refused parts are
//     divided again by the newest view, and are sent only after all other parts have been answered.
//   - A write is sent again only after a refusal. If its link breaks, the reply is MAYBE.
//   - No part of a command is sent unless all of its groups are connected. If only some parts of a write succeed, the reply
//     is MAYBE. A read fails as a whole.
//   - Replies are read in the client's order, so unread ones stay in the memory of the node that has made them. Those
//     that must wait for an earlier one count as the client's memory.
//   - A reply counts once, so that it meets the same limit as on one shard: in its routed session until it is sent, then in the
//     Router, and then in the client's buffer. As when that buffer grows, the source of a copy in progress is not counted. The
//     Router never waits while it has such bytes.
//   - The client's cache never misses an invalidation: when a link ends, or an invalidation may have overtaken the value
//     that it concerns, the whole cache is invalidated.
package route
