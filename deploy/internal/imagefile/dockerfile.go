package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// stage is a Dockerfile's stage that begins FROM scratch.
type stage struct {
	copies []copyStep
	config runConfig
}

// copyStep is a COPY from the build stage. Both paths are relative to their root.
type copyStep struct {
	from, to string
	uid, gid int
}

// forms has the supported forms of each instruction's arguments. They exclude whatever Docker would expand or unquote.
var forms = map[string]*regexp.Regexp{
	"COPY":       regexp.MustCompile(`^--from=build (?:--chown=(\d{1,6}):(\d{1,6}) )?/([\w/.-]*\w) /([\w/.-]*\w)$`),
	"USER":       regexp.MustCompile(`^\d+:\d+$`),
	"ENV":        regexp.MustCompile(`^\w+=[\w/.:-]*( \w+=[\w/.:-]*)*$`),
	"VOLUME":     regexp.MustCompile(`^/[\w/.-]+$`),
	"EXPOSE":     regexp.MustCompile(`^\d+( \d+)*$`),
	"ENTRYPOINT": regexp.MustCompile(`^\[.*]$`),
	"CMD":        regexp.MustCompile(`^\[.*]$`),
}

// parseLastStage refuses every instruction that it can't build as Docker would.
func parseLastStage(dockerfile string) (*stage, error) {
	_, text, found := strings.Cut(dockerfile, "\nFROM scratch\n")
	if !found {
		return nil, errors.New("no stage begins with FROM scratch")
	}
	s := &stage{config: runConfig{Volumes: map[string]struct{}{}, ExposedPorts: map[string]struct{}{}}}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if err := s.add(line); err != nil {
			return nil, fmt.Errorf("%s: %w", line, err)
		}
	}
	return s, nil
}

func (s *stage) add(line string) error {
	instruction, args, _ := strings.Cut(line, " ")
	form, known := forms[instruction]
	if !known {
		return errors.New("the instruction is not supported")
	}
	match := form.FindStringSubmatch(args)
	if match == nil {
		return fmt.Errorf("the arguments must match %s", form)
	}
	switch instruction {
	case "COPY":
		// The form admits only digits. Without --chown they are empty, which gives 0, the id of root.
		uid, _ := strconv.Atoi(match[1])
		gid, _ := strconv.Atoi(match[2])
		s.copies = append(s.copies, copyStep{from: match[3], to: match[4], uid: uid, gid: gid})
	case "USER":
		s.config.User = args
	case "ENV":
		s.config.Env = append(s.config.Env, strings.Fields(args)...)
	case "VOLUME":
		s.config.Volumes[args] = struct{}{}
	case "EXPOSE":
		for port := range strings.FieldsSeq(args) {
			s.config.ExposedPorts[port+"/tcp"] = struct{}{}
		}
	case "ENTRYPOINT":
		return json.Unmarshal([]byte(args), &s.config.Entrypoint)
	case "CMD":
		return json.Unmarshal([]byte(args), &s.config.Cmd)
	}
	return nil
}

// readFiles returns what the stage copies from buildRoot, with each directory before its entries.
func (s *stage) readFiles(buildRoot string) ([]file, error) {
	var files []file
	for _, step := range s.copies {
		f, err := step.read(buildRoot)
		if err != nil {
			return nil, err
		}
		files = append(appendParents(files, step.to), f)
	}
	return files, nil
}

// read reads a file or an empty directory. Of its mode, only the owner's right to execute is kept, so that the umask has no effect.
func (c copyStep) read(buildRoot string) (file, error) {
	source := filepath.Join(buildRoot, c.from)
	info, err := os.Stat(source)
	if err != nil {
		return file{}, err
	}
	f := file{name: c.to, uid: c.uid, gid: c.gid, executable: info.Mode()&0o100 != 0}
	if !info.IsDir() {
		f.content, err = os.ReadFile(source)
		return f, err
	}
	entries, err := os.ReadDir(source)
	if len(entries) > 0 {
		return file{}, fmt.Errorf("%s is not empty: copy each of its files by name", source)
	}
	f.name += "/"
	return f, err
}

// appendParents appends the directories above name that files lacks. They belong to root.
func appendParents(files []file, name string) []file {
	parent := path.Dir(name)
	if parent == "." || slices.ContainsFunc(files, func(f file) bool { return f.name == parent+"/" }) {
		return files
	}
	return append(appendParents(files, parent), file{name: parent + "/", executable: true})
}
