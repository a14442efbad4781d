package command

// Joint is the former name of Batcher.
//
// Deprecated: Use Batcher.
//
//go:fix inline
type Joint = Batcher

// JointRun is the former name of BatchResult.
//
// Deprecated: Use BatchResult.
//
//go:fix inline
type JointRun = BatchResult

// JointScratch is the former name of BatchScratch.
//
// Deprecated: Use BatchScratch.
//
//go:fix inline
type JointScratch = BatchScratch

// Lease is the former name of StoreHandle.
//
// Deprecated: Use StoreHandle.
//
//go:fix inline
type Lease = StoreHandle
