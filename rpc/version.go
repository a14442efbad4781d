package rpc

import "fmt"

// WireVersion is the version of everything that the processes of a cluster say to each other. The first
// message of a stream carries it, and so does the handshake of a Raft connection. 2 and 3: rows have the form of store's position
// version of that number.
const WireVersion = 3

// CheckWire refuses a peer that speaks another version; 0 is one that names none.
func CheckWire(got uint32) error {
	if got != WireVersion {
		return fmt.Errorf("wire_version: the peer speaks version %d, this program speaks version %d", got, WireVersion)
	}
	return nil
}

// FormatNewest is the latest format version that this program reads. CONTRIBUTING.md says what each version brings.
//
// Nodes of two programs live in one cluster while it is upgraded. A metadata node ends at a command, a version of a command or a
// snapshot that it doesn't know, and a data node that passes over an unknown setting doesn't keep it. So the cluster has a format
// version: what needs a later one is not written, and refused where somebody asks for it. Once every node has told the leader that
// it reads a later version, raftfsm.RaiseFormat sets it. There is no way back: what is written from then on may be unreadable for the
// earlier program.
const FormatNewest = 3
