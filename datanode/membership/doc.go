// Package membership connects a data node process to its cluster. It has the node's identity, joining and
// re-registering, certificate renewal, the connections to other nodes, the client of the metadata service, and the
// periodic reports to that service.
//
// It doesn't depend on the store, replication or client sessions. The node supplies what is reported about them.
package membership
