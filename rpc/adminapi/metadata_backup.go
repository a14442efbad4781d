package adminapi

import (
	"context"
	"fmt"
	"io"
	"strconv"
)

const (
	// BackupPath is the path at which a metadata node serves a snapshot of the metadata.
	BackupPath = "/v1/backup"
	// RevisionHeader is the response header that holds the snapshot's revision.
	RevisionHeader = "Atoll-Revision"
)

// BackupMetadata writes a snapshot of the metadata to w and returns its revision. The snapshot contains the cluster's secret
// keys, and a checksum that a restore verifies. After an error the caller must discard the output.
func (c *Client) BackupMetadata(ctx context.Context, w io.Writer) (revision uint64, err error) {
	resp, err := c.openStream(ctx, BackupPath, "")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if revision, err = strconv.ParseUint(resp.Header.Get(RevisionHeader), 10, 64); err != nil {
		return 0, fmt.Errorf("the response lacks the header %s", RevisionHeader)
	}
	if _, err := io.Copy(w, resp.Body); err != nil {
		return 0, fmt.Errorf("read the backup: %w", err)
	}
	return revision, nil
}
