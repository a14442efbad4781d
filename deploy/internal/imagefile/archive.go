package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"strings"
	"time"
)

// image is an image of one layer.
type image struct {
	tag     string
	arch    string
	created time.Time
	config  runConfig
	files   []file
}

// file is an entry of a tar archive.
type file struct {
	name       string // A directory's name ends with a slash.
	content    []byte
	uid, gid   int
	executable bool
}

// runConfig has the defaults of a container. Its fields, and those of imageConfig, are from the OCI image specification.
type runConfig struct {
	User         string
	Env          []string
	Volumes      map[string]struct{}
	ExposedPorts map[string]struct{}
	Entrypoint   []string
	Cmd          []string
	Labels       map[string]string
}

type imageConfig struct {
	Created      time.Time      `json:"created"`
	OS           string         `json:"os"`
	Architecture string         `json:"architecture"`
	Config       runConfig      `json:"config"`
	RootFS       rootFS         `json:"rootfs"`
	History      []layerHistory `json:"history"`
}

type rootFS struct {
	Type    string   `json:"type"`
	DiffIDs []string `json:"diff_ids"`
}

type layerHistory struct {
	Created   time.Time `json:"created"`
	CreatedBy string    `json:"created_by"`
}

// manifestEntry is an element of manifest.json in an archive of `docker save`.
type manifestEntry struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// archive returns the image in the format of `docker save`.
func (i image) archive() ([]byte, error) {
	layer, err := pack(i.files, i.created)
	if err != nil {
		return nil, err
	}
	config, err := json.Marshal(imageConfig{
		Created:      i.created,
		OS:           "linux",
		Architecture: i.arch,
		Config:       i.config,
		RootFS:       rootFS{Type: "layers", DiffIDs: []string{"sha256:" + digest(layer)}},
		History:      []layerHistory{{Created: i.created, CreatedBy: "deploy/image"}},
	})
	if err != nil {
		return nil, err
	}
	tag := i.tag
	if !strings.Contains(path.Base(tag), ":") {
		tag += ":latest"
	}
	configFile := file{name: digest(config) + ".json", content: config}
	layerFile := file{name: digest(layer) + ".tar", content: layer}
	manifest, err := json.Marshal([]manifestEntry{{Config: configFile.name, RepoTags: []string{tag}, Layers: []string{layerFile.name}}})
	if err != nil {
		return nil, err
	}
	return pack([]file{{name: "manifest.json", content: manifest}, configFile, layerFile}, i.created)
}

func digest(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

// pack returns a tar archive of files.
func pack(files []file, modified time.Time) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range files {
		// The writer derives the entry's type from its name.
		header := &tar.Header{Name: f.name, Size: int64(len(f.content)), Mode: 0o644, Uid: f.uid, Gid: f.gid, ModTime: modified}
		if f.executable {
			header.Mode = 0o755
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return archive.Bytes(), nil
}
