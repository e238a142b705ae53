package httpapi

import (
	"context"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/broker/registry"
)

// configUpdate is the body of a request that changes a config, and of its response. Unlike a config that is read, it
// calls the level "compatibility".
type configUpdate struct {
	registry.SubjectConfig

	Level *registry.Level `json:"compatibility,omitzero"`
}

// modeBody is a mode in a request or a response.
type modeBody struct {
	Mode registry.Mode `json:"mode"`
}

// inherits reports whether a request asks for the settings that apply, and not only for those that its scope has.
func (q *registryRequest) inherits() bool { return q.flag("defaultToGlobal") }

func (q *registryRequest) getConfig(ctx context.Context) (any, error) {
	return q.registry.Config(ctx, q.subject(), q.inherits())
}

func (q *registryRequest) setConfig(ctx context.Context) (any, error) {
	var body exact[configUpdate]
	if err := q.decodeBody(&body); err != nil {
		return nil, err
	}
	update, unset := body.value.SubjectConfig, registry.NullFields(fromUTF16(q.x.body))
	if slices.Contains(unset, "compatibility") {
		unset = append(unset, "compatibilityLevel")
	}
	if level := body.value.Level; level != nil {
		if *level == "" {
			return nil, registry.CodeInvalidConfig.Errorf("the compatibility level is empty; it must be one of %s", registry.Levels)
		}
		*level = registry.Level(strings.ToUpper(string(*level)))
		update.Compatibility = *level
	}
	if sets := update != (registry.SubjectConfig{}); sets || len(unset) > 0 {
		if err := q.registry.UpdateConfig(ctx, q.subject(), update, unset...); sets || err != nil {
			return body.value, err
		}
	}
	// The request has set nothing, and clients expect a level in the response.
	config, err := q.registry.Config(ctx, q.subject(), true)
	return configUpdate{Level: &config.Compatibility}, err
}

func (q *registryRequest) deleteConfig(ctx context.Context) (any, error) {
	return q.registry.DeleteConfig(ctx, q.subject())
}

func (q *registryRequest) getMode(ctx context.Context) (any, error) {
	mode, err := q.registry.Mode(ctx, q.subject(), q.inherits())
	return modeBody{mode}, err
}

func (q *registryRequest) setMode(ctx context.Context) (any, error) {
	var body modeBody
	if err := q.decodeBody(&body); err != nil {
		return nil, err
	}
	mode, err := q.registry.SetMode(ctx, q.subject(), body.Mode, q.flag("force"))
	return modeBody{mode}, err
}

func (q *registryRequest) deleteMode(ctx context.Context) (any, error) {
	remove := q.registry.DeleteMode
	if q.flag("recursive") {
		remove = q.registry.DeleteModes
	}
	mode, err := remove(ctx, q.subject())
	return modeBody{mode}, err
}
