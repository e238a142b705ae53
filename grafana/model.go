package grafana

// Dashboard is the subset of Grafana's dashboard model that this package uses.
type Dashboard struct {
	UID           string         `json:"uid"`
	Title         string         `json:"title"`
	Description   string         `json:"description"`
	Tags          []string       `json:"tags"`
	Editable      bool           `json:"editable"`
	GraphTooltip  int            `json:"graphTooltip"`
	SchemaVersion int            `json:"schemaVersion"`
	Refresh       string         `json:"refresh"`
	Time          TimeRange      `json:"time"`
	Timezone      string         `json:"timezone"`
	Links         []Link         `json:"links"`
	Annotations   AnnotationList `json:"annotations"`
	Templating    Templating     `json:"templating"`
	Panels        []Panel        `json:"panels"`
}

// TimeRange is the time range that a dashboard shows initially.
type TimeRange struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// Link is a menu of the dashboards that have the given tags.
type Link struct {
	Title       string   `json:"title"`
	Type        string   `json:"type"`
	Icon        string   `json:"icon"`
	Tooltip     string   `json:"tooltip"`
	Tags        []string `json:"tags"`
	AsDropdown  bool     `json:"asDropdown"`
	TargetBlank bool     `json:"targetBlank"`
	IncludeVars bool     `json:"includeVars"`
	KeepTime    bool     `json:"keepTime"`
}

// AnnotationList is always empty, but Grafana requires it.
type AnnotationList struct {
	List []struct{} `json:"list"`
}

// Templating holds the variables of a dashboard.
type Templating struct {
	List []Variable `json:"list"`
}

// Variable is a drop-down list at the top of a dashboard.
type Variable struct {
	Name        string      `json:"name"`
	Label       string      `json:"label"`
	Description string      `json:"description"`
	Type        string      `json:"type"`
	Datasource  *Datasource `json:"datasource,omitempty"`
	Query       string      `json:"query"`
	Multi       bool        `json:"multi,omitempty"`
	IncludeAll  bool        `json:"includeAll,omitempty"`
	AllValue    string      `json:"allValue,omitempty"`
	Current     *Choice     `json:"current,omitempty"`
	Refresh     int         `json:"refresh"`
	Sort        int         `json:"sort,omitempty"`
}

// Choice is the initial selection of a variable.
type Choice struct {
	Text  []string `json:"text"`
	Value []string `json:"value"`
}

// Datasource refers to a data source. This package always refers to the one selected in the variable "datasource".
type Datasource struct {
	Type string `json:"type"`
	UID  string `json:"uid"`
}

// Panel is one graph, number or gauge, or a row of other panels.
type Panel struct {
	ID          int            `json:"id"`
	Title       string         `json:"title"`
	Description string         `json:"description,omitempty"`
	Type        string         `json:"type"`
	GridPos     GridPos        `json:"gridPos"`
	Datasource  Datasource     `json:"datasource,omitzero"`
	Targets     []Target       `json:"targets,omitempty"`
	FieldConfig FieldConfig    `json:"fieldConfig,omitzero"`
	Options     map[string]any `json:"options,omitempty"`
	Collapsed   bool           `json:"collapsed,omitempty"`
	Panels      []Panel        `json:"panels,omitempty"`
}

// GridPos is the position and size of a panel on a grid of 24 columns.
type GridPos struct {
	X int `json:"x"`
	Y int `json:"y"`
	W int `json:"w"`
	H int `json:"h"`
}

// Target is a query of a panel.
type Target struct {
	RefID        string     `json:"refId"`
	Datasource   Datasource `json:"datasource"`
	Expr         string     `json:"expr"`
	LegendFormat string     `json:"legendFormat"`
	EditorMode   string     `json:"editorMode"`
	Instant      bool       `json:"instant,omitempty"`
	Range        bool       `json:"range,omitempty"`
}

// FieldConfig controls how a panel displays its values.
type FieldConfig struct {
	Defaults  FieldDefaults `json:"defaults"`
	Overrides []struct{}    `json:"overrides"`
}

// FieldDefaults holds the unit, the range and the colors of a panel's values.
type FieldDefaults struct {
	Unit       string         `json:"unit"`
	NoValue    string         `json:"noValue"`
	Min        *float64       `json:"min,omitempty"`
	Max        *float64       `json:"max,omitempty"`
	Color      Color          `json:"color"`
	Thresholds Thresholds     `json:"thresholds"`
	Custom     map[string]any `json:"custom,omitempty"`
	Mappings   []Mapping      `json:"mappings,omitempty"`
}

// Mapping gives a special value, such as a missing one, its own text and color.
type Mapping struct {
	Type string `json:"type"`
	// Options is a MappingOptions for the type "special", and a ValueNames for the type "value".
	Options any `json:"options"`
}

// ValueNames maps numbers to what is displayed in their place.
type ValueNames map[string]MappingResult

// MappingOptions specifies the special value and how it is displayed.
type MappingOptions struct {
	Match  string        `json:"match"`
	Result MappingResult `json:"result"`
}

// MappingResult is the text and the color of a mapped value.
type MappingResult struct {
	Text  string `json:"text"`
	Color string `json:"color"`
}

// Color selects how a panel assigns colors.
type Color struct {
	Mode string `json:"mode"`
}

// Thresholds holds the values at which a panel changes color.
type Thresholds struct {
	Mode  string `json:"mode"`
	Steps []Step `json:"steps"`
}

// Step is one threshold. The first step has no value, and its color applies to all values below the second step.
type Step struct {
	Value *float64 `json:"value"`
	Color string   `json:"color"`
}
