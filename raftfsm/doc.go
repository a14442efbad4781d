// Package raftfsm is the Raft state machine of the metadata service: the state, and the commands that change it.
//
// The package is deterministic. It uses no clock, randomness, network or goroutines. The proposer of a command supplies
// times, random ids and token hashes in the command. So all nodes that apply the same log hold the same state, byte for
// byte.
package raftfsm
