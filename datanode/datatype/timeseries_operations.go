package datatype

func timeSeriesOperations() operations { return operations{} }
