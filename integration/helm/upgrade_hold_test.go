package helm

import (
	"maps"
	"reflect"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestUpgradeHold(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{"upgradeHold: true": "true", "upgradeHold: false": "", "upgradeHold: null": ""} {
		o := append(render(t, "atoll", values), userObjects()...)
		for _, name := range []string{"atoll-meta", "atoll-group1"} {
			_, env := o.command(t, podOf(named[*appsv1.StatefulSet](t, o, name), 0))
			if got := env["ATOLL_UPGRADE_HOLD"]; got != want {
				t.Errorf("with %s, %s has %q", values, name, got)
			}
		}
	}
}

// holdStep changes the release, and then says whether its pods must hold the upgrade.
type holdStep struct {
	do   func(*apiServer)
	held bool
}

// byHelm runs a Helm command with the values files.
func byHelm(command string, values ...string) func(*apiServer) {
	return func(s *apiServer) {
		args := strings.Fields(command)
		if args[0] == "rollback" {
			args = append([]string{"rollback", "atoll"}, args[1:]...)
		} else {
			args = append(args, "atoll", chart)
		}
		_, err := s.helm(append(args, "--wait=legacy", "--timeout=1m"), values...)
		check(s.t, err)
	}
}

// byTemplate applies what `helm template` renders without access to the cluster, as a GitOps tool does.
func byTemplate(values string) func(*apiServer) {
	return func(s *apiServer) { s.apply(render(s.t, "atoll", values)) }
}

// forgetConfigMap leaves the hold only in the StatefulSets, where the chart of 0.4.0 has it.
func forgetConfigMap(s *apiServer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.stored, collectionPath("v1", "ConfigMap")+"/atoll-upgrade-hold")
}

// orphanPods deletes the StatefulSets, as the manual says to do for a larger volume.
func orphanPods(s *apiServer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.stored, func(path string, _ object) bool { return strings.Contains(path, "/statefulsets/") })
}

func inOrder(changes ...func(*apiServer)) func(*apiServer) {
	return func(s *apiServer) {
		for _, change := range changes {
			change(s)
		}
	}
}

func TestUpgradeHoldLastsUntilTurnedOff(t *testing.T) {
	t.Parallel()
	const newImage = "image: {tag: new}"
	install := holdStep{byHelm("install"), false}
	hold := holdStep{byHelm("upgrade --reset-then-reuse-values --set image.tag=new,upgradeHold=true"), true}
	for name, steps := range map[string][]holdStep{
		"a values file": {
			install, hold, {byHelm("upgrade", newImage), true},
			{byHelm("upgrade --set upgradeHold=false", newImage), false}, {byHelm("upgrade", newImage), false},
		},
		"reset values and a new group": {install, hold, {byHelm("upgrade --reset-values", "groups: [{id: 1}, {id: 2}]"), true}},
		"a rollback":                   {install, hold, {byHelm("rollback 1"), true}, {byHelm("upgrade", newImage), true}},
		"a larger volume":              {install, hold, {inOrder(orphanPods, byHelm("upgrade", newImage)), true}},
		"a hold of the earlier chart": {
			install, hold, {inOrder(forgetConfigMap, byHelm("upgrade", newImage)), true}, {byTemplate(newImage), true},
		},
		"one server of the earlier chart": {
			{byHelm("install --set upgradeHold=true", "mode: single"), true}, {inOrder(forgetConfigMap, byHelm("upgrade", "mode: single")), true},
		},
		"no access to the cluster": {
			{byTemplate(""), false}, {byTemplate("upgradeHold: true"), true}, {byTemplate(newImage), true},
			{byTemplate("upgradeHold: false"), false}, {byTemplate(newImage), false},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startAPIServer(t)
			for i, step := range steps {
				step.do(server)
				installed := server.objects()
				if len(installed.nodePods()) == 0 {
					t.Fatalf("step %d leaves no pods", i+1)
				}
				for _, pod := range installed.nodePods() {
					_, env := installed.command(t, pod)
					if held := env["ATOLL_UPGRADE_HOLD"] == "true"; held != step.held {
						t.Fatalf("after step %d, %s has ATOLL_UPGRADE_HOLD=%s", i+1, pod.Name, env["ATOLL_UPGRADE_HOLD"])
					}
				}
			}
		})
	}
}

// Pods read the variable only when they start.
func TestOnlyAChangeOfTheHoldRestartsPods(t *testing.T) {
	t.Parallel()
	template := func(o objects) corev1.PodTemplateSpec {
		return named[*appsv1.StatefulSet](t, o, "atoll-meta").Spec.Template
	}
	held := render(t, "atoll", "upgradeHold: true")
	if !reflect.DeepEqual(template(held), template(upgrade(t, held))) {
		t.Error("an upgrade that keeps the hold restarts the pods")
	}
	if reflect.DeepEqual(template(render(t, "atoll")), template(render(t, "atoll", "upgradeHold: false"))) {
		t.Error("turning off a hold that the pods have from the ConfigMap doesn't restart them")
	}
}
