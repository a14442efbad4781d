package ci

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const root = "../.."

type workflow struct {
	On   map[string]yaml.Node
	Jobs map[string]job
}

type job struct {
	Uses     string // another workflow
	Needs    []string
	Strategy struct{ Matrix struct{ Stage []string } }
	Steps    []struct{ Run string }
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func readWorkflow(t *testing.T, name string) (w workflow) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(readFile(t, ".github/workflows/"+name)), &w); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return w
}

// listedStages returns the stages that a script runs without arguments.
func listedStages(t *testing.T, script string) []string {
	t.Helper()
	list := regexp.MustCompile(`(?m)^stages=\((.+)\)$`).FindStringSubmatch(readFile(t, script))
	if list == nil {
		t.Fatalf("%s has no list of stages", script)
	}
	return strings.Fields(list[1])
}

// stagesRunBy returns the stages of the script that the workflow's named jobs run.
func stagesRunBy(t *testing.T, script string, w workflow, jobs []string) (stages []string) {
	t.Helper()
	for _, name := range jobs {
		j := w.Jobs[name]
		if j.Uses != "" {
			called := readWorkflow(t, path.Base(j.Uses))
			stages = append(stages, stagesRunBy(t, script, called, slices.Collect(maps.Keys(called.Jobs)))...)
		}
		for _, step := range j.Steps {
			if step.Run == script {
				stages = append(stages, listedStages(t, script)...)
			} else if args, ok := strings.CutPrefix(step.Run, script+" "); ok {
				args = strings.ReplaceAll(args, "${{ matrix.stage }}", strings.Join(j.Strategy.Matrix.Stage, " "))
				stages = append(stages, strings.Fields(args)...)
			}
		}
	}
	return stages
}

func TestEveryStageIsListed(t *testing.T) {
	for _, script := range []string{".ci/run", ".ci/long"} {
		for _, function := range regexp.MustCompile(`(?m)^stage_(\S+)\(\)`).FindAllStringSubmatch(readFile(t, script), -1) {
			if !slices.Contains(listedStages(t, script), function[1]) {
				t.Errorf("%s never runs its stage %s: add it to the list of stages", script, function[1])
			}
		}
	}
}

func TestWorkflowsRunEveryStage(t *testing.T) {
	for _, tt := range []struct {
		file, event, script string
		before              string // the job that must wait for the stages, if any
	}{
		{"run.yml", "push", ".ci/run", ""},
		{"run.yml", "pull_request", ".ci/run", ""},
		{"long.yml", "schedule", ".ci/long", ""},
		{"release.yml", "push", ".ci/run", "build"},
		{"release.yml", "push", ".ci/long", "build"},
	} {
		w := readWorkflow(t, tt.file)
		if _, ok := w.On[tt.event]; !ok {
			t.Errorf("%s doesn't run on %s", tt.file, tt.event)
		}
		jobs := slices.Collect(maps.Keys(w.Jobs))
		if tt.before != "" {
			jobs = w.Jobs[tt.before].Needs
		}
		got, want := stagesRunBy(t, tt.script, w, jobs), listedStages(t, tt.script)
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("the jobs %v of %s run these stages of %s:\n%v, but it has\n%v", jobs, tt.file, tt.script, got, want)
		}
	}
}
