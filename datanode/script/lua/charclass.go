package lua

// characterKind is a set of character classes, as reported by isalpha and similar functions in the "C" locale.
type characterKind uint16

const (
	kindAlpha characterKind = 1 << iota
	kindControl
	kindDigit
	kindLower
	kindPunctuation
	kindSpace
	kindUpper
	kindHex
	kindZero
)

// characters maps each byte to its classes.
var characters = func() (kinds [256]characterKind) {
	within := func(kind characterKind, from, to byte) {
		for c := int(from); c <= int(to); c++ {
			kinds[c] |= kind
		}
	}
	within(kindControl, 0, 31)
	within(kindControl, 127, 127)
	within(kindPunctuation, '!', '/')
	within(kindPunctuation, ':', '@')
	within(kindPunctuation, '[', '`')
	within(kindPunctuation, '{', '~')
	within(kindSpace, '\t', '\r')
	within(kindSpace, ' ', ' ')
	within(kindDigit|kindHex, '0', '9')
	within(kindUpper|kindAlpha, 'A', 'Z')
	within(kindLower|kindAlpha, 'a', 'z')
	within(kindHex, 'A', 'F')
	within(kindHex, 'a', 'f')
	within(kindZero, 0, 0)
	return kinds
}()

// classes maps the letter after "%" to its classes. An upper-case letter means the complement.
var classes = [32]characterKind{
	'a' & 31: kindAlpha, 'c' & 31: kindControl, 'd' & 31: kindDigit, 'l' & 31: kindLower, 'p' & 31: kindPunctuation,
	's' & 31: kindSpace, 'u' & 31: kindUpper, 'w' & 31: kindAlpha | kindDigit, 'x' & 31: kindHex, 'z' & 31: kindZero,
}

// classOf returns the classes that the character after "%" selects. If kinds is 0, the character is a literal.
func classOf(letter byte) (kinds characterKind, others bool) {
	if characters[letter]&kindAlpha == 0 {
		return 0, false
	}
	return classes[letter&31], letter < 'a'
}

func inClass(c, letter byte) bool {
	kinds, others := classOf(letter)
	if kinds == 0 {
		return letter == c
	}
	return (characters[c]&kinds != 0) != others
}
