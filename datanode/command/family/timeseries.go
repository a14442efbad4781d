package family

func timeSeriesSpecs() []Spec { return nil }
