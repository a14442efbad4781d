package rpc

import "fmt"

// WireVersion is the version of the protocols between the processes of a cluster. It is sent in the first message of a
// stream and in the handshake of a Raft connection. Wire versions 2 and 3 carry rows in package store's storage formats
// 2 and 3, respectively.
const WireVersion = 3

// CheckWire returns an error if a peer's wire version differs from WireVersion. A peer that sends no version has
// version 0.
func CheckWire(got uint32) error {
	if got != WireVersion {
		return fmt.Errorf("wire_version: the peer speaks version %d, this program speaks version %d", got, WireVersion)
	}
	return nil
}

// FormatNewest is the latest format version that this program reads. CONTRIBUTING.md summarises what each version adds.
//
// During a rolling upgrade, a cluster runs two releases. A metadata node stops at a command, command version or
// snapshot that it doesn't know, and a data node ignores an unknown setting and so doesn't enforce it. The cluster
// therefore has a format version: nothing that needs a later version is written, and requests for such features are
// rejected. Once every node has told the leader that it reads a later version, raftfsm.RaiseFormat raises the cluster's
// version. This can't be undone, because the earlier release may be unable to read what is written afterwards.
const FormatNewest = 6
