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
	Steps    []step

	If              string
	ContinueOnError bool `yaml:"continue-on-error"`
}

type step struct {
	Run             string
	If              string
	ContinueOnError bool `yaml:"continue-on-error"`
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

// requiredJobs returns the jobs of a workflow that must succeed before the named job, or all jobs if before is empty. A job that calls
// another workflow is replaced by that workflow's jobs. A job that may be skipped, or whose failure is ignored, is left out.
func requiredJobs(t *testing.T, w workflow, before string) (jobs []job) {
	t.Helper()
	names := slices.Collect(maps.Keys(w.Jobs))
	if before != "" {
		names = w.Jobs[before].Needs
	}
	for _, name := range names {
		j := w.Jobs[name]
		switch {
		case j.If != "" || j.ContinueOnError:
		case j.Uses != "":
			jobs = append(jobs, requiredJobs(t, readWorkflow(t, path.Base(j.Uses)), "")...)
		default:
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// requiredCommands returns the commands that must succeed in the jobs. A matrix is replaced by the list of its stages.
func requiredCommands(jobs []job) (commands []string) {
	for _, j := range jobs {
		for _, s := range j.Steps {
			if s.If == "" && !s.ContinueOnError {
				commands = append(commands, strings.ReplaceAll(s.Run, "${{ matrix.stage }}", strings.Join(j.Strategy.Matrix.Stage, " ")))
			}
		}
	}
	return commands
}

// stagesRunBy returns the stages of the script that the commands run.
func stagesRunBy(t *testing.T, script string, commands []string) (stages []string) {
	t.Helper()
	for _, command := range commands {
		if command == script {
			stages = append(stages, listedStages(t, script)...)
		} else if args, ok := strings.CutPrefix(command, script+" "); ok {
			stages = append(stages, strings.Fields(args)...)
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
		commands := requiredCommands(requiredJobs(t, w, tt.before))
		got, want := stagesRunBy(t, tt.script, commands), listedStages(t, tt.script)
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s requires these stages of %s:\n%v, but it has\n%v", tt.file, tt.script, got, want)
		}
	}
}

// The command has no flags, because govulncheck exits with 0 despite findings if it prints another format than text.
func TestWorkflowsCheckVulnerabilities(t *testing.T) {
	pinned := regexp.MustCompile(`^go run golang\.org/x/vuln/cmd/govulncheck@v\d+\.\d+\.\d+ \./\.\.\.$`)
	for _, tt := range []struct{ file, before string }{
		{"long.yml", ""},
		{"release.yml", "build"},
	} {
		commands := requiredCommands(requiredJobs(t, readWorkflow(t, tt.file), tt.before))
		if !slices.ContainsFunc(commands, pinned.MatchString) {
			t.Errorf("%s requires no command that matches %s", tt.file, pinned)
		}
	}
}
