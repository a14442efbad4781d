package rpc

// MessageBytesMax limits a gRPC message to or from a data node. It fits the largest forwarded command (1 GiB) plus
// overhead. Metadata nodes keep gRPC's default of 4 MiB.
const MessageBytesMax = 1<<30 + 64<<20
