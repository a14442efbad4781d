// Package datanode assembles a data node from the packages below it, and starts and stops them.
//
// A command passes through resp, command, datatype, store and replog, and its log entry then through replication. Start
// reading at node.go, which opens and runs the parts. respserver.go builds the server for clients, storehandle.go gives
// each command its store and view, and grpcserver.go serves the other nodes. join.go and status_report.go describe this
// node to the metadata service. DESIGN.md states the invariants.
package datanode
