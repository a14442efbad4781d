package family

func timeSeriesQuerySpecs() []Spec { return nil }
