// Package importer moves the data of other servers into namespaces, as a client on both sides: it connects to the source, and to any node of the cluster.
// So no node ever connects to an address that somebody has typed, credentials of the source stay with the operator, and files and servers are one way.
//
// A source reads its server or file, and gives a Target what it finds: values in the form that RDB files have (Load), and commands that change them (Apply).
// In between it says where it is, in a word of its own that it can go on from (Mark). The Target packs all of that into batches, and the node writes each
// batch and its position as one entry of the log. So whatever breaks, the process, a connection or the node, each value and each command is there once:
// the Target asks the node for the position, and sends again only what lies behind it. A source need not know about any of that, but for one rule: started at a
// position, it gives the same units in the same order.
//
// Where a source can't do that, since it reads keys in no order that lasts, units have to be harmless when they are repeated: a Load that replaces, or a
// DEL. It marks only what it can go on from.
//
// Whatever doesn't arrive unchanged is noted in the Target, which stores the counts with the position (Report).
//
// Begin reading at Target.
package importer
