package metadata

import (
	"bytes"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/metakey"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// snapshotService implements atollpb.MetaSnapshotServer.
type snapshotService struct {
	atollpb.UnimplementedMetaSnapshotServer
	node *Node
}

// ReadEncrypted sends a data node the snapshot for a backup. The recipient must never come from the caller: only an admin, who may
// download the plain snapshot anyway, can choose it.
func (s *snapshotService) ReadEncrypted(r *atollpb.MetaSnapshotRequest, stream atollpb.MetaSnapshot_ReadEncryptedServer) error {
	state, err := s.node.consensus.Read(stream.Context())
	if err != nil {
		return statusError(err)
	}
	if r.ClusterId != state.Cluster().GetClusterId() {
		return status.Error(codes.FailedPrecondition, consensus.ErrForeign.Error())
	}
	recipient := state.Cluster().GetBackups().GetMetaRecipient()
	if recipient == "" {
		return status.Error(codes.FailedPrecondition, "the backup schedule has no metadata key")
	}
	encrypted, err := metakey.Encrypt(chunkWriter{stream: stream, keyID: metakey.ID(recipient)}, recipient)
	if err != nil {
		return err
	}
	if err := state.WriteSnapshot(encrypted); err != nil {
		return err
	}
	return encrypted.Close()
}

// chunkWriter sends each write as one message. The encryption writes about 64 KiB at a time.
type chunkWriter struct {
	stream atollpb.MetaSnapshot_ReadEncryptedServer
	keyID  string
}

func (w chunkWriter) Write(p []byte) (int, error) {
	if err := w.stream.Send(&atollpb.MetaSnapshotChunk{Data: bytes.Clone(p), KeyId: w.keyID}); err != nil {
		return 0, err
	}
	return len(p), nil
}
