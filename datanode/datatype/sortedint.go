package datatype

func sortedIntOperations() operations { return operations{} }
