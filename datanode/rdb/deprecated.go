package rdb

// Deprecated: Use HasPlausibleSize.
func (s EncodedString) Plausible(limit int) bool { return s.HasPlausibleSize(limit) }

// Deprecated: Use RemainingFiles.
func (l *Log) Files() []string { return l.RemainingFiles() }

// Deprecated: Use SkipKeyAttributes.
func (d *Decoder) SkipKeyPrefixes() { d.SkipKeyAttributes() }

// Deprecated: Use HashWithTemplate.
func (d *Decoder) Template(t Type, v TemplateVisitor, values func(EncodedString) error) error {
	return d.HashWithTemplate(t, v, values)
}
