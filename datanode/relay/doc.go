// Package relay forwards Pub/Sub messages and keyspace notifications to the other nodes of the group, so that they
// reach subscribers on every node. For a namespace in cluster mode, that includes the nodes of other groups. The messages of
// other sharded namespaces go only to the node that has their subscribers.
//
// Delivery is best effort, as in Redis: a message that can't be sent soon is dropped and counted. The messages of one
// client stay in order. A keyspace notification is held back on the receiving node until that node has applied the
// write that caused it.
package relay
