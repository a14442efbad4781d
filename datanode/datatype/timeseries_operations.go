package datatype

func timeSeriesOperations() operations {
	return operations{
		check: checkSeries, encoding: moduleEncoding, items: seriesItems, browse: Space.browseSeries,
		copy: Space.copyRows, copyPadding: seriesCopyPadding, relink: Space.relinkSeries,
		dump: writeTimeSeries(false), export: writeTimeSeries(true),
		restore: restoreModule(Space.prepareTimeSeriesRestore), size: (*Dump).timeSeriesStoredBytes,
		needsSplit: (*Dump).isTimeSeriesLarge, split: (*splitter).splitTimeSeries, preview: (*preview).addTimeSeries,
	}
}
