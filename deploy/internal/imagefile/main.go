// Command imagefile builds the last stage of deploy/Dockerfile into an archive for `docker load`. `deploy/image --archive` runs it.
//
// Docker can't do this reproducibly: its images have the time of the build, and its archives differ between its versions. This
// archive depends only on the files' contents, the flags and the variable SOURCE_DATE_EPOCH, which is the time of the image and of
// its files, in seconds since 1970. Without that variable, the current time is used.
package main

import (
	"bytes"
	"debug/buildinfo"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

func main() {
	if err := run(os.Args[1:], os.Getenv("SOURCE_DATE_EPOCH")); err != nil {
		fmt.Fprintln(os.Stderr, "imagefile:", err)
		os.Exit(1)
	}
}

func run(args []string, epoch string) error {
	flags := flag.NewFlagSet("imagefile", flag.ExitOnError)
	dockerfile := flags.String("dockerfile", "", "the Dockerfile")
	stageDir := flags.String("stage", "", "the directory that stands for the root of the build stage")
	tag := flags.String("tag", "", "the name of the image")
	output := flags.String("output", "", "the archive to write")
	labels := map[string]string{}
	flags.Func("label", "a label, as NAME=VALUE", func(label string) error {
		name, value, _ := strings.Cut(label, "=")
		labels[name] = value
		return nil
	})
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}

	created, err := creationTime(epoch)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(*dockerfile)
	if err != nil {
		return err
	}
	last, err := parseLastStage(string(text))
	if err != nil {
		return fmt.Errorf("%s: %w", *dockerfile, err)
	}
	last.config.Labels = labels
	files, err := last.readFiles(*stageDir)
	if err != nil {
		return err
	}
	arch, err := architecture(files, last.config.Entrypoint)
	if err != nil {
		return err
	}
	archive, err := image{tag: *tag, arch: arch, created: created, config: last.config, files: files}.archive()
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "Built %s for linux/%s.\n", *tag, arch)
	return os.WriteFile(*output, archive, 0o644)
}

func creationTime(epoch string) (time.Time, error) {
	if epoch == "" {
		return time.Now().UTC().Truncate(time.Second), nil
	}
	seconds, err := strconv.ParseUint(epoch, 10, 33)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH must be a number of seconds since 1970: %w", err)
	}
	return time.Unix(int64(seconds), 0).UTC(), nil
}

// architecture returns the GOARCH of the entry point, which must be a Go program for Linux.
func architecture(files []file, entrypoint []string) (string, error) {
	for _, f := range files {
		if len(entrypoint) == 0 || "/"+f.name != entrypoint[0] {
			continue
		}
		info, err := buildinfo.Read(bytes.NewReader(f.content))
		if err != nil {
			return "", fmt.Errorf("read the build information of %s: %w", entrypoint[0], err)
		}
		settings := map[string]string{}
		for _, setting := range info.Settings {
			settings[setting.Key] = setting.Value
		}
		if settings["GOOS"] != "linux" {
			return "", fmt.Errorf("the binary is for %s, but an image needs one for linux", settings["GOOS"])
		}
		return settings["GOARCH"], nil
	}
	return "", errors.New("the ENTRYPOINT is not a file of the image")
}
