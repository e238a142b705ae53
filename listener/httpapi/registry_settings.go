package httpapi

import (
	"context"
	"strings"

	"github.com/streamhouse/streamhouse/broker/registry"
)

// configUpdate is the response to a request that changes a config, and has the fields that took effect. Unlike a config
// that is read, it calls the level "compatibility".
type configUpdate struct {
	registry.SubjectConfig

	Level *registry.Level `json:"compatibility,omitzero"`
}

// configBody is the body of that request. Its own fields hide those of the config that have the same names in JSON.
type configBody struct {
	configUpdate

	Policy        tolerant[registry.Policy] `json:"compatibilityPolicy"`
	ChecksSchemas tolerant[*bool]           `json:"validateNewSchemas"`
	ChecksRules   tolerant[*bool]           `json:"validateRules"`
	DekAlias      tolerant[*string]         `json:"aliasForDeks"`
	DefaultRules  *ruleSetBody              `json:"defaultRuleSet"`
	OverrideRules *ruleSetBody              `json:"overrideRuleSet"`
}

func (b *configBody) update() configUpdate {
	u := b.configUpdate
	u.CompatibilityPolicy, u.AliasForDeks = b.Policy.value, b.DekAlias.value
	u.ValidateNewSchemas, u.ValidateRules = b.ChecksSchemas.value, b.ChecksRules.value
	u.DefaultRuleSet, u.OverrideRuleSet = b.DefaultRules.ruleSet(), b.OverrideRules.ruleSet()
	u.DropUnsupported()
	return u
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
	var body limited[configBody]
	if err := q.decodeBody(&body); err != nil {
		return nil, err
	}
	accepted := body.value.update()
	if err := q.registry.DropAboveFeatureLevel(ctx, &accepted.SubjectConfig); err != nil {
		return nil, err
	}
	update, unset := accepted.SubjectConfig, registry.NullFields(fromUTF16(q.x.body))
	if level := accepted.Level; level != nil {
		if *level == "" {
			return nil, registry.CodeInvalidConfig.Errorf("the compatibility level is empty; it must be one of %s", registry.Levels)
		}
		*level = registry.Level(strings.ToUpper(string(*level)))
		update.Compatibility = *level
	}
	if sets := update != (registry.SubjectConfig{}); sets || len(unset) > 0 {
		if err := q.registry.UpdateConfig(ctx, q.subject(), update, unset...); sets || err != nil {
			return accepted, err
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
