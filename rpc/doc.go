// Package rpc holds the basics of communication between the processes of an Atoll cluster: the shared listener,
// dialing, and the wire and format versions. The protobuf services and records are in the subpackage atollpb. Package
// rpc imports no other package of this module.
package rpc

//go:generate sh generate.sh
