package family

func tdigestSpecs() []Spec { return nil }
