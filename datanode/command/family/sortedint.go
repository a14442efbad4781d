package family

func sortedIntSpecs() []Spec { return nil }
