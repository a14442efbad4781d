package datatype

func tdigestOperations() operations { return operations{} }
