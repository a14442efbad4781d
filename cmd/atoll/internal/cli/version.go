package cli

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// Version is the release number that nodes report to each other and to operators.
const Version = "0.5.0"

// BuildInfo is what the version command prints as JSON.
type BuildInfo struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
}

// CurrentBuild describes the running binary.
func CurrentBuild() BuildInfo {
	b := BuildInfo{Version: Version, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH}
	if info, ok := debug.ReadBuildInfo(); ok {
		b.Commit = commitOf(info)
	}
	return b
}

// commitOf returns the git commit that the program was built from, or "" if that is unknown. A build in a checkout
// records the commit. "go install ...@version" records only the module version, which is either a tag or a
// pseudo-version that ends in the commit's first 12 digits.
func commitOf(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	if m := regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`).FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	if strings.HasPrefix(info.Main.Version, "v") {
		return info.Main.Version
	}
	return ""
}

func (b BuildInfo) String() string {
	return fmt.Sprintf("atoll %s %s/%s", strings.Join(strings.Fields(b.Version+" "+b.Commit+" "+b.Go), " "), b.OS, b.Arch)
}

// VersionCommand builds the "atoll version" command.
func (p *Program) VersionCommand() *cobra.Command {
	return p.Command("version", "Show the version of this program", cobra.NoArgs, []string{"output"}, func(_ context.Context, c *config.Config, _ []string) error {
		if c.StructuredOutput() {
			return p.Print(c, CurrentBuild(), nil)
		}
		_, err := fmt.Fprintln(p.Stdout, CurrentBuild())
		return err
	})
}
