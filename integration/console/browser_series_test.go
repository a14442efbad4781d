package console

import "math"

func browserSeries(b *browserTenant) {
	const start, minute, week = 1767225600000, 60_000, 7 * 24 * 60
	b.redis("TS.CREATE", "temperature", "RETENTION", 2*week*minute, "LABELS", "room", "<b>hall</b>", "unit", "celsius")
	b.follow("Keys", "temperature")
	b.see("<b>hall</b>", "retention 14", "no items")
	samples := []any{"TS.MADD", "temperature", start + 1, "nan", "temperature", start + 4000*minute + 1, 31.5}
	for i := range week + 1 {
		samples = append(samples, "temperature", start+i*minute, math.Round(2000+400*math.Sin(float64(i)/229)+float64(i*i%97))/100)
	}
	b.redis(samples...)
	b.follow("Keys", "temperature")
	b.see("Mean and range per 34", "2026-01-01 00:00:00 UTC", "2026-01-08 00:00:00 UTC", "Not drawn: 1 sample")
	browserWant(b.browser, "the top of the scale, which is a single peak", b.text(".scale span"), "31.5")
	b.checkAppearance("series")
	browserWant(b.browser, "the time under the pointer", browserEval[string](b.browser, `(() => {
		const svg = document.querySelector(".chart svg"), box = svg.getBoundingClientRect();
		svg.dispatchEvent(new PointerEvent("pointermove", { bubbles: true, clientX: box.left + box.width / 2 }));
		return document.querySelector(".when").textContent;
	})()`), "2026-01-04 12:01:00 UTC")
	b.follow("Next page")
	b.seeNo("Mean and range")
}

func browserDigestAndIntegers(b *browserTenant) {
	b.redis("TDIGEST.CREATE", "latency")
	b.redis("TDIGEST.ADD", "latency", 1, 12.75, 300)
	b.follow("Keys", "latency")
	b.see("3 items", "p50", "12.75")
	b.checkAppearance("tdigest")
	b.redis("SIADD", "ids", "18446744073709551615", 10, 9)
	b.follow("Keys", "ids")
	b.see("18446744073709551615")
	browserWant(b.browser, "the first integer", b.text("tbody td"), "9")
}
