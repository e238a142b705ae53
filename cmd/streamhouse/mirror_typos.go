package main

import (
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
)

// checkMirrorTypos fails if a spec names a topic that the source lacks, although it has a similar one. Only the nodes
// can list the source's topics, so plan must return the notices of a dry run.
func (a *app) checkMirrorTypos(spec *client.MirrorSpec, plan func() ([]client.MirrorNotice, error)) error {
	isName := func(pattern string) bool { return fsm.ValidateName(pattern) == nil }
	if a.isSet("new") || !slices.ContainsFunc(slices.Concat(spec.Topics, spec.ExcludeTopics), isName) {
		return nil
	}
	notices, err := plan()
	if err != nil {
		return withMirrorFlagNames(err)
	}
	for _, n := range notices {
		if n.Kind == "typo" {
			return fmt.Errorf("topic %q: %s; nothing was changed; add --new if the source will have that topic later", n.Name, n.Message)
		}
	}
	return nil
}
