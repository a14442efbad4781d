package chunk

import (
	"encoding/hex"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/rpc/seedtest"
)

func sameBits(a, b Sample) bool {
	return a.Time == b.Time && math.Float64bits(a.Value) == math.Float64bits(b.Value)
}

// roundTrip returns the chunk of samples, after checking that it decodes to them.
func roundTrip(tb testing.TB, samples []Sample) (b []byte) {
	tb.Helper()
	var e Encoder
	for _, x := range samples {
		before := len(b)
		if b = e.Append(b, x); len(b)-before > SampleBytesMax {
			tb.Fatalf("%v takes %d bytes", x, len(b)-before)
		}
	}
	if got, err := Decode(nil, b); err != nil || !slices.EqualFunc(got, samples, sameBits) || FirstTime(b) != samples[0].Time {
		tb.Fatalf("%v became %x, and then %v (%v)", samples, b, got, err)
	}
	return b
}

// everyRecord has a sample for each kind of record.
var everyRecord = []Sample{
	{100, 5}, {110, 105}, {120, 100_105}, {230, 21.37}, {340, 21.38}, {450, math.Inf(1)}, {560, math.Inf(-1)}, {670, math.Inf(-1)},
}

// Chunks are stored, so their bytes must never change.
func TestFormat(t *testing.T) {
	const want = "64" + "45" + "da" + "a064" + "e1c09a0c" + "e0c801" + "e202b221" + "41" + "f8e17a14ae4761c53f" + "fe0000000004" + "f9"
	if got := hex.EncodeToString(roundTrip(t, everyRecord)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRandomSamplesKeepTheirBits(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	special := []float64{0, math.Copysign(0, -1), math.NaN(), math.Inf(1), math.MaxFloat64, 5e-324, 1e14, 1e14 - 1, 1e-22, 1 << 63}
	for range 3000 {
		var samples []Sample
		step, power, digits := int64(1), 1.0, int64(0)
		for at := rng.Int64() >> rng.IntN(64); at >= 0 && len(samples) < 100; at += step {
			digits += int64(rng.Uint64()) >> (63 - rng.IntN(16))
			v := float64(digits) / power
			switch rng.IntN(20) {
			case 0:
				step = max(1, rng.Int64()>>rng.IntN(64))
			case 1:
				step = max(1, step+rng.Int64N(40)-20)
			case 2:
				power, digits = math.Pow10(rng.IntN(25)), int64(rng.Uint64())>>rng.IntN(64)
			case 3:
				v = math.Float64frombits(rng.Uint64())
			case 4:
				v = special[rng.IntN(len(special))]
			case 5, 6:
				v = float64(float32(v))
			}
			samples = append(samples, Sample{at, v})
		}
		roundTrip(t, samples)
	}
}

// shapes are typical series, with the bytes that a sample may take.
var shapes = map[string]struct {
	bytesMax float64
	jitterMS int64
	value    func(i int) float64
}{
	"gauge":   {1.1, 0, gauge},
	"jitter":  {2.1, 5, gauge},
	"counter": {2.1, 0, func(i int) float64 { return float64(1e9 + i*1000 + i*i%97) }},
	"outlier": {1.2, 0, func(i int) float64 { return []float64{21.123456789, gauge(i)}[min(i, 1)] }},
	"float32": {4.2, 0, func(i int) float64 { return float64(float32(gauge(i))) }},
	"noise":   {8.2, 0, func(i int) float64 { return 20 + math.Sin(float64(i)) }},
}

func gauge(i int) float64 { return math.Round(2137+300*math.Sin(float64(i)/20)) / 100 }

func samplesOf(shape string) (samples []Sample) {
	for i := range int64(220) {
		samples = append(samples, Sample{1.8e12 + i*10_000 + i*i%(shapes[shape].jitterMS+1), shapes[shape].value(int(i))})
	}
	return samples
}

func TestSizes(t *testing.T) {
	for name, shape := range shapes {
		samples := samplesOf(name)
		if size := float64(len(roundTrip(t, samples))) / float64(len(samples)); size > shape.bytesMax {
			t.Errorf("%s: a sample takes %.2f bytes, want at most %v", name, size, shape.bytesMax)
		}
	}
}

func TestMalformedChunks(t *testing.T) {
	for name, text := range map[string]string{
		"empty": "", "no sample": "01", "negative time": "8080808080808080800140", "same time": "014040", "earlier time": "0940cf40",
		"overflow": "feffffffffffffff7f40d14040", "step without value": "0140d1", "two steps": "0140d1d140", "short step": "0140e080",
		"short change": "0180", "short varint": "01e180", "high scale": "01e21700", "short XOR": "01f30000", "unknown record": "01e3",
	} {
		b, _ := hex.DecodeString(text)
		if samples, err := Decode(nil, b); err != ErrCorrupt {
			t.Errorf("%s: got %v, %v", name, samples, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(roundTrip(f, everyRecord))
	f.Add(roundTrip(f, samplesOf("jitter")[:20]))
	f.Fuzz(func(t *testing.T, b []byte) {
		samples, err := Decode(nil, b)
		if err != nil {
			return
		}
		for i, x := range samples {
			if x.Time < 0 || i > 0 && x.Time <= samples[i-1].Time {
				t.Fatalf("the times don't ascend: %v", samples)
			}
		}
		roundTrip(t, samples)
	})
}

func BenchmarkDecode(b *testing.B) {
	for name := range shapes {
		b.Run(name, func(b *testing.B) {
			samples := samplesOf(name)
			for encoded := roundTrip(b, samples); b.Loop(); {
				samples, _ = Decode(samples, encoded)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*len(samples)), "ns/sample")
		})
	}
}
