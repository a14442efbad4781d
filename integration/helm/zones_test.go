package helm

import "testing"

func TestZoneComesFromALabel(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		`{}`:                                     "", // An installation in one zone must stay healthy after an upgrade.
		`zoneLabel: topology.kubernetes.io/zone`: "zone-a",
		`zoneLabel: rack`:                        "rack-7",
		`{zoneLabel: rack, config: {zone: fixed}}`: "",
		`{zoneLabel: rack, mode: single}`:          "",
	} {
		rendered := render(t, "atoll", values)
		for _, pod := range rendered.nodePods() {
			pod.Labels = map[string]string{"topology.kubernetes.io/zone": "zone-a", "rack": "rack-7"}
			_, env := rendered.command(t, pod)
			if got, set := env["ATOLL_ZONE"]; got != want || set != (want != "") {
				t.Errorf("%s: ATOLL_ZONE of %s is %q, want %q", values, pod.Name, got, want)
			}
		}
	}
}
