package control

import (
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

func TestWhoIsSuspectedOfBrokenLinks(t *testing.T) {
	for _, c := range []struct {
		links [][2]string
		want  []string
	}{
		{links: nil, want: nil},
		{links: [][2]string{{"a", "b"}}, want: []string{"a", "b"}},
		{links: [][2]string{{"a", "b"}, {"c", "b"}}, want: []string{"b"}},
		{links: [][2]string{{"a", "b"}, {"b", "a"}, {"a", "c"}}, want: []string{"a"}},
	} {
		links := brokenLinks{}
		for _, link := range c.links {
			links.add(link[0], link[1])
		}
		got := slices.DeleteFunc([]string{"a", "b", "c"}, func(id string) bool { return !links.suspects(id) })
		if !slices.Equal(got, c.want) {
			t.Errorf("for %v, the suspects are %v, want %v", c.links, got, c.want)
		}
	}
}

// No switchover repairs a firewall between two whole groups.
func TestBrokenLinksFollowThePrimary(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var watch linkWatch
		var record group.Record
		var switchovers []int
		for second := range 510 {
			healed := second == 3 || second >= 100 && second < 500
			if watch.observe(record, !healed, linkBrokenFor) {
				switchovers = append(switchovers, second)
				record.Epoch++
			}
			time.Sleep(time.Second)
		}
		if want := []int{10, 23, 48, 97, 506}; !slices.Equal(switchovers, want) {
			t.Errorf("switchovers begin after %v seconds, want %v", switchovers, want)
		}
	})
}
