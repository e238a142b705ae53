package registry

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// SubjectConfig is the config of a subject or a context. A field with the zero value is not set.
type SubjectConfig struct {
	// Alias names the subject that requests for this subject use instead. It is not inherited.
	Alias         *string `json:"alias,omitempty"`
	Normalize     *bool   `json:"normalize,omitempty"`
	Compatibility Level   `json:"compatibilityLevel,omitempty"`
	// ValidateFields protects the field names that a schema's metadata reserves.
	ValidateFields *bool `json:"validateFields,omitempty"`
	// CompatibilityGroup names a metadata property. Only versions with the same value for it must be compatible.
	CompatibilityGroup *string         `json:"compatibilityGroup,omitempty"`
	DefaultMetadata    *SchemaMetadata `json:"defaultMetadata,omitempty"`
	OverrideMetadata   *SchemaMetadata `json:"overrideMetadata,omitempty"`
	DefaultRuleSet     *RuleSet        `json:"defaultRuleSet,omitempty"`
	OverrideRuleSet    *RuleSet        `json:"overrideRuleSet,omitempty"`

	CompatibilityPolicy Policy `json:"compatibilityPolicy,omitempty"`
	// ValidateNewSchemas, if false, accepts Avro schemas with invalid names and defaults.
	ValidateNewSchemas *bool `json:"validateNewSchemas,omitempty"`
	// ValidateRules and AliasForDeks concern the execution of rules. Like the rules, they are only stored.
	ValidateRules *bool   `json:"validateRules,omitempty"`
	AliasForDeks  *string `json:"aliasForDeks,omitempty"`
}

// or returns c, with the fields that it does not set taken from other.
func (c SubjectConfig) or(other SubjectConfig) SubjectConfig {
	return SubjectConfig{
		Alias:              cmp.Or(c.Alias, other.Alias),
		Normalize:          cmp.Or(c.Normalize, other.Normalize),
		Compatibility:      cmp.Or(c.Compatibility, other.Compatibility),
		ValidateFields:     cmp.Or(c.ValidateFields, other.ValidateFields),
		CompatibilityGroup: cmp.Or(c.CompatibilityGroup, other.CompatibilityGroup),
		DefaultMetadata:    cmp.Or(c.DefaultMetadata, other.DefaultMetadata),
		OverrideMetadata:   cmp.Or(c.OverrideMetadata, other.OverrideMetadata),
		DefaultRuleSet:     cmp.Or(c.DefaultRuleSet, other.DefaultRuleSet),
		OverrideRuleSet:    cmp.Or(c.OverrideRuleSet, other.OverrideRuleSet),

		CompatibilityPolicy: cmp.Or(c.CompatibilityPolicy, other.CompatibilityPolicy),
		ValidateNewSchemas:  cmp.Or(c.ValidateNewSchemas, other.ValidateNewSchemas),
		ValidateRules:       cmp.Or(c.ValidateRules, other.ValidateRules),
		AliasForDeks:        cmp.Or(c.AliasForDeks, other.AliasForDeks),
	}
}

// NullFields returns the names of the config's fields that are null in the JSON object of an update, which removes them.
// The REST API calls the level "compatibility".
func NullFields(object []byte) (names []string) {
	var fields map[string]*json.RawMessage
	_ = json.Unmarshal(object, &fields) // The caller reports malformed JSON when it decodes the update.
	if value, ok := fields["compatibility"]; ok && value == nil {
		fields["compatibilityLevel"] = nil
	}
	for field := range reflect.TypeFor[SubjectConfig]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if value, ok := fields[name]; ok && value == nil {
			names = append(names, name)
		}
	}
	return names
}

// withoutFields returns a stored config without the fields that have the given names in JSON.
func withoutFields(stored string, names []string) (SubjectConfig, error) {
	fields := *decodeJSON[map[string]json.RawMessage](cmp.Or(stored, "{}"))
	for _, name := range names {
		delete(fields, name)
	}
	stored, err := encodeJSON("config", fields)
	return *decodeJSON[SubjectConfig](cmp.Or(stored, "{}")), err
}

// checkFeatureLevel rejects the fields that a node of an earlier release would ignore, and drop with its next update.
func (c SubjectConfig) checkFeatureLevel(view *fsm.View) error {
	if view.FeatureLevel() >= fsm.FeatureLevelSafeguards || c.CompatibilityPolicy == "" && c.ValidateNewSchemas == nil &&
		c.ValidateRules == nil && c.AliasForDeks == nil && mergeRuleSets(c.DefaultRuleSet, c.OverrideRuleSet).EnableAt == "" {
		return nil
	}
	return fsm.LevelTooLow("a config with compatibilityPolicy, validateNewSchemas, validateRules, aliasForDeks or enableAt",
		fsm.FeatureLevelSafeguards, view.FeatureLevel())
}

// hasContract reports whether the config adds metadata or rules to new versions.
func (c SubjectConfig) hasContract() bool {
	return c.DefaultMetadata != nil || c.OverrideMetadata != nil || c.DefaultRuleSet != nil || c.OverrideRuleSet != nil
}

// skipsValidation reports whether new schemas of a type are parsed leniently. The lenient parsers of Protobuf and JSON
// Schema discard what they cannot interpret, so they are never used for new schemas.
func (c SubjectConfig) skipsValidation(t schema.Type) bool {
	return t == schema.Avro && c.ValidateNewSchemas != nil && !*c.ValidateNewSchemas
}

func (c SubjectConfig) normalizes() bool { return c.Normalize != nil && *c.Normalize }

// groupOf returns the compatibility group of a schema, or the empty string if it has none.
func (c SubjectConfig) groupOf(s *metav1.StoredSchema) string {
	if c.CompatibilityGroup == nil || s.GetMetadata() == "" {
		return ""
	}
	return decodeJSON[SchemaMetadata](s.GetMetadata()).Properties[*c.CompatibilityGroup]
}

// validate checks a config for a scope, and converts its level and its policy to upper case.
func (c *SubjectConfig) validate(scope Subject) error {
	if c.Compatibility = Level(strings.ToUpper(string(c.Compatibility))); c.Compatibility != "" && !slices.Contains(Levels, c.Compatibility) {
		return CodeInvalidConfig.Errorf("invalid compatibility level %.64q: must be one of %s", c.Compatibility, Levels)
	}
	c.CompatibilityPolicy = Policy(strings.ToUpper(string(c.CompatibilityPolicy)))
	if !slices.Contains([]Policy{"", Strict, Lenient}, c.CompatibilityPolicy) {
		return CodeInvalidConfig.Errorf("unsupported compatibility policy %.64q: must be %s or %s", c.CompatibilityPolicy, Strict, Lenient)
	}
	if c.Alias != nil && *c.Alias != "" {
		if target := schemas.ParseSubject(*c.Alias, scope.Context); target.Name == "" || target.Validate() != nil {
			return CodeInvalidSubject.Errorf("alias %.64q is not a valid subject", *c.Alias)
		}
	}
	return cmp.Or(c.DefaultRuleSet.validate(), c.OverrideRuleSet.validate())
}

// configOf returns the config of a subject or a context, without what it inherits.
func configOf(state *schemas.State, scope Subject) SubjectConfig {
	return *cmp.Or(decodeJSON[SubjectConfig](state.Settings(scope).Config), &SubjectConfig{})
}

// inheritance returns a scope, and then those from which it inherits its settings.
func inheritance(scope Subject) [3]Subject {
	return [3]Subject{scope, {Context: scope.Context}, {Context: schemas.GlobalContext}}
}

// effectiveConfig returns the config that applies to a scope. It always has a level.
func effectiveConfig(state *schemas.State, scope Subject) SubjectConfig {
	config := configOf(state, scope)
	alias, scopes := config.Alias, inheritance(scope)
	for _, from := range scopes[1:] {
		config = config.or(configOf(state, from))
	}
	config.Alias, config.Compatibility = alias, cmp.Or(config.Compatibility, Backward)
	return config
}

// isRoot reports whether a scope is the default context, which always has a level and a mode.
func isRoot(scope Subject) bool { return scope == Subject{Context: schemas.DefaultContext} }

// openSettings authorizes reading the settings of a subject or a context, and returns the current state. Any caller who
// may read some subject may read the settings of a context, because subjects inherit them.
func (r *Registry) openSettings(ctx context.Context, scope Subject) (*schemas.State, error) {
	if err := validateScope(scope); err != nil {
		return nil, err
	}
	op, resource := access.Read, access.AnyResource(access.Subjects)
	if scope.Name != "" {
		resource = resourceOf(scope)
	}
	if r.auth.Allows(ctx, access.DescribeConfigs, resource) {
		op = access.DescribeConfigs
	}
	if err := r.auth.Authorize(ctx, op, resource); err != nil {
		return nil, err
	}
	return r.current(ctx)
}

// authorizeSettings authorizes a change to the settings of a subject or a context.
func (r *Registry) authorizeSettings(ctx context.Context, scope Subject) error {
	if scope.Name != "" {
		return r.authorize(ctx, access.AlterConfigs, scope)
	}
	return cmp.Or(validateScope(scope), r.auth.Authorize(ctx, access.Alter, access.Cluster))
}

// changeSettings replaces the settings of a scope with the result of update.
func (r *Registry) changeSettings(ctx context.Context, scope Subject, update func(*schemas.State, *schemas.Settings) error) error {
	if _, err := r.current(ctx); err != nil {
		return err
	}
	_, err := r.change(ctx, scope, func(state *schemas.State) (*metav1.ChangeSchemas, error) {
		settings := state.Settings(scope)
		if err := update(state, &settings); err != nil {
			return nil, err
		}
		return &metav1.ChangeSchemas{Change: &metav1.ChangeSchemas_Settings{Settings: &metav1.SchemaSettings{Mode: settings.Mode, Config: settings.Config}}}, nil
	})
	return err
}

// Config returns the config of a subject or a context. If inherited is set, it returns the config that applies instead.
func (r *Registry) Config(ctx context.Context, scope Subject, inherited bool) (SubjectConfig, error) {
	state, err := r.openSettings(ctx, scope)
	switch {
	case err != nil:
		return SubjectConfig{}, err
	case inherited:
		return effectiveConfig(state, scope), nil
	default:
		return ownConfig(state, scope)
	}
}

// ownConfig returns the config of a scope for a response. Clients expect a level in every config.
func ownConfig(state *schemas.State, scope Subject) (SubjectConfig, error) {
	switch config := configOf(state, scope); {
	case isRoot(scope):
		return config.or(SubjectConfig{Compatibility: Backward}), nil
	case config == SubjectConfig{}:
		return config, CodeNoConfig.Errorf("%s has no config of its own", describe(scope))
	default:
		return config.or(SubjectConfig{Compatibility: effectiveConfig(state, scope).Compatibility}), nil
	}
}

// UpdateConfig sets the fields of a config that are set in update. Of the others, it removes those whose names in JSON
// are in unset, and keeps the rest.
func (r *Registry) UpdateConfig(ctx context.Context, scope Subject, update SubjectConfig, unset ...string) error {
	if err := update.validate(scope); err != nil {
		return err
	}
	if confirmed, err := r.confirmLevel(ctx, scope, update, unset); confirmed || err != nil {
		return err
	}
	if err := r.authorizeSettings(ctx, scope); err != nil {
		return err
	}
	var stored string
	err := r.changeSettings(ctx, scope, func(state *schemas.State, settings *schemas.Settings) (err error) {
		kept, err := withoutFields(settings.Config, unset)
		if err := cmp.Or(err, update.checkFeatureLevel(r.meta.View())); err != nil {
			return err
		}
		config := update.or(kept)
		if config.Alias != nil && *config.Alias == "" {
			config.Alias = nil
		}
		if stored, err = encodeJSON("config", config); err != nil {
			return err
		}
		settings.Config = stored
		return checkWritable(state, scope)
	})
	return r.auth.AuditChange(ctx, err, "set the schema config of %s to %s", describe(scope), stored)
}

// confirmLevel reports whether a producer, who may not change configs, only asks for the level that applies already.
// KafkaJS sends such a request after its first registration. Nothing is stored, so the subject keeps inheriting its
// level.
func (r *Registry) confirmLevel(ctx context.Context, scope Subject, update SubjectConfig, unset []string) (bool, error) {
	if err := validateScope(scope); err != nil {
		return false, err
	}
	if scope.Name == "" || update != (SubjectConfig{Compatibility: update.Compatibility}) ||
		r.auth.Allows(ctx, access.AlterConfigs, resourceOf(scope)) || !r.auth.Allows(ctx, access.Write, resourceOf(scope)) {
		return false, nil
	}
	state, err := r.current(ctx)
	if err != nil || len(unset) > 0 && state.Settings(scope).Config != "" {
		return false, err
	}
	return effectiveConfig(state, scope).Compatibility == update.Compatibility, nil
}

// DeleteConfig removes the config of a subject or a context, and returns it.
func (r *Registry) DeleteConfig(ctx context.Context, scope Subject) (previous SubjectConfig, err error) {
	if err := r.authorizeSettings(ctx, scope); err != nil {
		return previous, err
	}
	err = r.changeSettings(ctx, scope, func(state *schemas.State, settings *schemas.Settings) (err error) {
		if previous, err = ownConfig(state, scope); err != nil {
			return CodeSubjectNotFound.Errorf("%v", err)
		}
		settings.Config = ""
		return checkWritable(state, scope)
	})
	return previous, r.auth.AuditChange(ctx, err, "delete the schema config of %s", describe(scope))
}
