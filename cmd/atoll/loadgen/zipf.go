package loadgen

import (
	"math"
	"math/bits"
)

// zipfExponent is the skew of the zipf workload, as in YCSB.
const zipfExponent = 0.99

// zipf draws keys so that the i-th most popular has a probability proportional to 1/i^zipfExponent. The method is that of Gray
// et al., "Quickly Generating Billion-Record Synthetic Databases". The standard library's needs an exponent above 1.
type zipf struct {
	keys         int
	sum, sumOf2  float64 // The sums of the weights of all keys, and of the two most popular.
	eta, inverse float64
}

func newZipf(keys int) *zipf {
	const exact = 1000 // The weights of the other keys are summed as an integral.
	z := &zipf{keys: keys, sumOf2: 1 + math.Pow(2, -zipfExponent), inverse: 1 / (1 - zipfExponent)}
	for i := 1; i <= min(keys, exact); i++ {
		z.sum += math.Pow(float64(i), -zipfExponent)
	}
	if keys > exact {
		z.sum += (math.Pow(float64(keys)+0.5, 1-zipfExponent) - math.Pow(exact+0.5, 1-zipfExponent)) * z.inverse
	}
	z.eta = (1 - math.Pow(2/float64(keys), 1-zipfExponent)) / (1 - z.sumOf2/z.sum)
	return z
}

// probability returns the share of the draws that a rank gets.
func (z *zipf) probability(rank int) float64 { return math.Pow(float64(rank+1), -zipfExponent) / z.sum }

// randomRank draws a key's rank by popularity, counted from 0.
func (z *zipf) randomRank(r *random) int {
	u := float64(r.intN(1<<53)) / (1 << 53)
	switch {
	case u*z.sum < 1:
		return 0
	case u*z.sum < z.sumOf2:
		return 1
	}
	return min(int(float64(z.keys)*math.Pow(z.eta*u-z.eta+1, z.inverse)), z.keys-1)
}

// randomKey draws a key's number. Popular keys are scattered, so that they don't share the blocks of a server's files.
func (z *zipf) randomKey(r *random) int {
	const prime = 1<<61 - 1 // It has no common factor with the number of keys, so each rank has its own key.
	high, low := bits.Mul64(uint64(z.randomRank(r)), prime)
	return int(bits.Rem64(high, low, uint64(z.keys)))
}
