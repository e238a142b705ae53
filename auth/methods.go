package auth

import "github.com/streamhouse/streamhouse/fsm/access"

// Permission is an operation on a type of resource.
type Permission struct {
	Operation access.Operation
	Type      access.ResourceType
}

// Method holds the authorization rules of one request type.
type Method struct {
	// Permissions lists the permissions that a caller must have on the resources named in the request.
	Permissions []Permission
	// Alternatives lists permissions that can replace Permissions for some or all resources.
	Alternatives []Permission
	// AnyUser admits callers that have none of the listed Permissions. A listing then contains only the permitted
	// resources.
	AnyUser bool
	// AllowAnonymous admits callers without credentials.
	AllowAnonymous bool
	// Diagnostic marks requests that help to diagnose why a node has no leader. These requests are served without
	// waiting for the node to catch up after startup.
	Diagnostic bool
	// Quota is the quota that applies in addition to the request quota.
	Quota access.QuotaKind
	// Commits marks the requests with which a consumer commits offsets or settles records.
	Commits bool
}

const (
	// Kafka is the prefix of the method names of Kafka requests.
	Kafka = "kafka/"
	// HTTPMetrics is the method name of a metrics scrape.
	HTTPMetrics = "http/metrics"
	// HTTPDebug is the method name of the HTTP routes for debugging, such as profiles.
	HTTPDebug = "http/debug"
	// HTTPAPI is the prefix of the method names of the HTTP API. The rest of a name is the OpenAPI operation id.
	HTTPAPI = "http/api/"
	// HTTPRegistry is the prefix of the method names of the schema registry's Confluent-compatible routes.
	HTTPRegistry = "http/registry/"

	servicePrefix  = "/streamhouse.v1.StreamHouseService/"
	clusterPrefix  = "/streamhouse.v1.ClusterService/"
	securityPrefix = "/streamhouse.v1.SecurityService/"
	scalingPrefix  = "/streamhouse.v1.ScalingService/"
	mirrorPrefix   = "/streamhouse.v1.MirrorService/"
	queuePrefix    = "/streamhouse.v1.QueueService/"
	schemaPrefix   = "/streamhouse.v1.SchemaService/"
)

// The permissions that requests require.
var (
	ReadTopic               = Permission{access.Read, access.Topics}
	WriteTopic              = Permission{access.Write, access.Topics}
	CreateTopic             = Permission{access.Create, access.Topics}
	DeleteTopic             = Permission{access.Delete, access.Topics}
	AlterTopic              = Permission{access.Alter, access.Topics}
	DescribeTopic           = Permission{access.Describe, access.Topics}
	AlterTopicConfigs       = Permission{access.AlterConfigs, access.Topics}
	DescribeTopicConfigs    = Permission{access.DescribeConfigs, access.Topics}
	ReadGroup               = Permission{access.Read, access.Groups}
	DeleteGroup             = Permission{access.Delete, access.Groups}
	DescribeGroup           = Permission{access.Describe, access.Groups}
	DescribeGroupConfigs    = Permission{access.DescribeConfigs, access.Groups}
	AlterGroupConfigs       = Permission{access.AlterConfigs, access.Groups}
	WriteTransactionalID    = Permission{access.Write, access.TransactionalIDs}
	DescribeTransactionalID = Permission{access.Describe, access.TransactionalIDs}
	ReadSubject             = Permission{access.Read, access.Subjects}
	WriteSubject            = Permission{access.Write, access.Subjects}
	DeleteSubject           = Permission{access.Delete, access.Subjects}
	AlterSubjectConfigs     = Permission{access.AlterConfigs, access.Subjects}
	AlterClusterConfigs     = Permission{access.AlterConfigs, access.Clusters}
	AlterCluster            = Permission{access.Alter, access.Clusters}
	DescribeCluster         = Permission{access.Describe, access.Clusters}
	DescribeClusterConfigs  = Permission{access.DescribeConfigs, access.Clusters}
)

// Methods holds the rules for every gRPC method and HTTP route. The rules for Kafka requests are in the table of that
// listener. A method without rules requires permission to alter the cluster. An integration test sends every request
// that a node supports, with and without each of its permissions.
var Methods = map[string]Method{
	servicePrefix + "CreateTopic":            {Permissions: []Permission{CreateTopic}},
	servicePrefix + "GetTopic":               {Permissions: []Permission{DescribeTopic}},
	servicePrefix + "ListTopics":             {Permissions: []Permission{DescribeTopic}, AnyUser: true},
	servicePrefix + "AlterTopic":             {Permissions: []Permission{AlterTopicConfigs, AlterTopic}},
	servicePrefix + "DeleteTopic":            {Permissions: []Permission{DeleteTopic}},
	servicePrefix + "UndeleteTopic":          {Permissions: []Permission{AlterCluster}},
	servicePrefix + "ListDeletedTopics":      {Permissions: []Permission{DescribeCluster}},
	servicePrefix + "DeleteTopicPermanently": {Permissions: []Permission{AlterCluster}},
	servicePrefix + "TrimTopic":              {Permissions: []Permission{DeleteTopic}},
	servicePrefix + "InitProducer":           {Permissions: []Permission{WriteTopic}},
	servicePrefix + "Produce":                {Permissions: []Permission{WriteTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceBatch":           {Permissions: []Permission{WriteTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceRecordBatches":   {Permissions: []Permission{WriteTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceConditional":     {Permissions: []Permission{WriteTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceStream":          {Permissions: []Permission{WriteTopic}, Quota: access.ProduceBytes},
	servicePrefix + "InitTransactions":       {Permissions: []Permission{WriteTransactionalID, ReadGroup}},
	servicePrefix + "CommitTransaction":      {Permissions: []Permission{WriteTransactionalID, WriteTopic, ReadGroup, ReadTopic}, Quota: access.ProduceBytes},
	servicePrefix + "Consume":                {Permissions: []Permission{ReadTopic, ReadGroup}, Quota: access.ConsumeBytes},
	servicePrefix + "ConsumeRecordBatches":   {Permissions: []Permission{ReadTopic, ReadGroup}, Quota: access.ConsumeBytes},
	servicePrefix + "ConsumePartitions":      {Permissions: []Permission{ReadTopic, ReadGroup}, Quota: access.ConsumeBytes},
	servicePrefix + "ConsumeStream":          {Permissions: []Permission{ReadTopic, ReadGroup}, Quota: access.ConsumeBytes},
	servicePrefix + "ListOffsets":            {Permissions: []Permission{DescribeTopic}},
	servicePrefix + "CommitOffset":           {Permissions: []Permission{ReadGroup, ReadTopic}, Commits: true},
	servicePrefix + "GetOffset":              {Permissions: []Permission{DescribeGroup, DescribeTopic}},
	servicePrefix + "GroupHeartbeat":         {Permissions: []Permission{ReadGroup, ReadTopic}},
	servicePrefix + "LeaveGroup":             {Permissions: []Permission{ReadGroup}},
	servicePrefix + "ListGroups":             {Permissions: []Permission{DescribeGroup}, AnyUser: true},
	servicePrefix + "DescribeGroup":          {Permissions: []Permission{DescribeGroup}},
	servicePrefix + "DeleteGroup":            {Permissions: []Permission{DeleteGroup}},

	// An undo needs the same permissions as a commit of the offsets that it restores.
	servicePrefix + "ResetOffsets":  {Permissions: []Permission{ReadGroup, ReadTopic}},
	servicePrefix + "PlanGroupUndo": {Permissions: []Permission{DescribeGroup}},
	servicePrefix + "UndoGroup":     {Permissions: []Permission{ReadGroup, ReadTopic}},

	// The permissions on a consumer group also apply to the transactional ids that are generated for it.
	servicePrefix + "ListTransactions":    {Permissions: []Permission{DescribeTransactionalID}, AnyUser: true},
	servicePrefix + "DescribeTransaction": {Permissions: []Permission{DescribeTransactionalID}, Alternatives: []Permission{DescribeGroup}},
	servicePrefix + "AbortTransaction":    {Permissions: []Permission{WriteTransactionalID}, Alternatives: []Permission{ReadGroup, AlterCluster}},

	// Configs require AlterConfigs, a new topic requires Read, and the removal of a topic requires Delete on the group.
	queuePrefix + "CreateQueue":   {Permissions: []Permission{ReadGroup, ReadTopic, AlterGroupConfigs}},
	queuePrefix + "AlterQueue":    {Permissions: []Permission{AlterGroupConfigs, ReadGroup, DeleteGroup, ReadTopic}},
	queuePrefix + "Receive":       {Permissions: []Permission{ReadGroup, ReadTopic}, Quota: access.ConsumeBytes},
	queuePrefix + "Settle":        {Permissions: []Permission{ReadGroup, ReadTopic}, Commits: true},
	queuePrefix + "ListQueues":    {Permissions: []Permission{DescribeGroup}, AnyUser: true},
	queuePrefix + "DescribeQueue": {Permissions: []Permission{DescribeGroup}},
	queuePrefix + "ListUnsettled": {Permissions: []Permission{DescribeGroup, DescribeTopic}},
	queuePrefix + "ResetQueue":    {Permissions: []Permission{ReadGroup, ReadTopic}},
	queuePrefix + "RedriveQueue":  {Permissions: []Permission{ReadGroup, ReadTopic}},
	queuePrefix + "DeleteQueue":   {Permissions: []Permission{DeleteGroup}},

	clusterPrefix + "GetClusterStatus":  {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	clusterPrefix + "ListClusterEvents": {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	clusterPrefix + "ListClients":       {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	clusterPrefix + "GetClusterStorage": {Permissions: []Permission{DescribeCluster}},
	clusterPrefix + "CordonNode":        {Permissions: []Permission{AlterCluster}},
	clusterPrefix + "UncordonNode":      {Permissions: []Permission{AlterCluster}},
	clusterPrefix + "DrainNode":         {Permissions: []Permission{AlterCluster}},
	clusterPrefix + "UndrainNode":       {Permissions: []Permission{AlterCluster}},
	clusterPrefix + "DecommissionNode":  {Permissions: []Permission{AlterCluster}},
	clusterPrefix + "TransferLeader":    {Permissions: []Permission{AlterCluster}},
	clusterPrefix + "HoldUpgrade":       {Permissions: []Permission{AlterCluster}},

	scalingPrefix + "MovePartitions": {Permissions: []Permission{AlterCluster}},
	scalingPrefix + "ListMoves":      {Permissions: []Permission{DescribeCluster}},
	scalingPrefix + "CancelMove":     {Permissions: []Permission{AlterCluster}},
	scalingPrefix + "PinPartitions":  {Permissions: []Permission{AlterCluster}},
	scalingPrefix + "SetShardCount":  {Permissions: []Permission{AlterCluster}},
	scalingPrefix + "ShrinkCluster":  {Permissions: []Permission{AlterCluster}},
	scalingPrefix + "GetBalance":     {Permissions: []Permission{DescribeCluster}},
	scalingPrefix + "SetBalanceMode": {Permissions: []Permission{AlterCluster}},

	mirrorPrefix + "CreateMirror":  {Permissions: []Permission{AlterCluster}},
	mirrorPrefix + "AlterMirror":   {Permissions: []Permission{AlterCluster}},
	mirrorPrefix + "ListMirrors":   {Permissions: []Permission{DescribeCluster}},
	mirrorPrefix + "GetMirror":     {Permissions: []Permission{DescribeCluster}},
	mirrorPrefix + "VerifyMirror":  {Permissions: []Permission{DescribeCluster}},
	mirrorPrefix + "PauseMirror":   {Permissions: []Permission{AlterCluster}},
	mirrorPrefix + "ResumeMirror":  {Permissions: []Permission{AlterCluster}},
	mirrorPrefix + "ResetMirror":   {Permissions: []Permission{AlterCluster}},
	mirrorPrefix + "PromoteMirror": {Permissions: []Permission{AlterCluster}},
	mirrorPrefix + "DeleteMirror":  {Permissions: []Permission{AlterCluster}},

	securityPrefix + "GetSecurity":     {AnyUser: true},
	securityPrefix + "SetSecurityMode": {Permissions: []Permission{AlterCluster}},
	securityPrefix + "CreateUser":      {Permissions: []Permission{AlterCluster}},
	securityPrefix + "AlterUser":       {Permissions: []Permission{AlterCluster}},
	securityPrefix + "DeleteUser":      {Permissions: []Permission{AlterCluster}},
	securityPrefix + "ListUsers":       {Permissions: []Permission{DescribeCluster}},
	securityPrefix + "SetPassword":     {Permissions: []Permission{AlterCluster}},
	securityPrefix + "CreateToken":     {Permissions: []Permission{AlterCluster}},
	securityPrefix + "DeleteToken":     {Permissions: []Permission{AlterCluster}},
	securityPrefix + "ChangeAcls":      {Permissions: []Permission{AlterCluster}},
	securityPrefix + "ListAcls":        {Permissions: []Permission{DescribeCluster}},
	securityPrefix + "SetQuotas":       {Permissions: []Permission{AlterCluster}},
	securityPrefix + "ListQuotas":      {Permissions: []Permission{DescribeCluster}},

	// The settings of a context, and imports, require permission to alter the cluster.
	schemaPrefix + "ListSubjects":         {Permissions: []Permission{ReadSubject}, AnyUser: true},
	schemaPrefix + "ListSchemaVersions":   {Permissions: []Permission{ReadSubject}},
	schemaPrefix + "GetSchema":            {Permissions: []Permission{ReadSubject}},
	schemaPrefix + "RegisterSchema":       {Permissions: []Permission{WriteSubject}},
	schemaPrefix + "CheckSchema":          {Permissions: []Permission{ReadSubject}},
	schemaPrefix + "DeleteSchemaVersions": {Permissions: []Permission{DeleteSubject}},
	schemaPrefix + "GetSchemaSettings":    {Permissions: []Permission{ReadSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	schemaPrefix + "SetSchemaConfig":      {Permissions: []Permission{AlterSubjectConfigs}, Alternatives: []Permission{AlterCluster}},
	schemaPrefix + "SetSchemaMode":        {Permissions: []Permission{AlterSubjectConfigs}, Alternatives: []Permission{AlterCluster}},

	"/grpc.health.v1.Health/Check": {AllowAnonymous: true},
	"/grpc.health.v1.Health/List":  {AllowAnonymous: true},
	"/grpc.health.v1.Health/Watch": {AllowAnonymous: true},

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {Permissions: []Permission{DescribeCluster}, Diagnostic: true},

	HTTPMetrics: {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	HTTPDebug:   {Permissions: []Permission{AlterCluster}, Diagnostic: true},

	// The HTTP API: sessions and access control.
	HTTPAPI + "GetOpenAPI":      {AllowAnonymous: true},
	HTTPAPI + "GetSession":      {AllowAnonymous: true},
	HTTPAPI + "CreateSession":   {AllowAnonymous: true},
	HTTPAPI + "DeleteSession":   {AllowAnonymous: true},
	HTTPAPI + "SetSecurityMode": {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "ListUsers":       {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "CreateUser":      {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "AlterUser":       {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "DeleteUser":      {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "SetPassword":     {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "CreateToken":     {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "DeleteToken":     {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "ListACLs":        {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "ChangeACLs":      {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "ListQuotas":      {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "SetQuotas":       {Permissions: []Permission{AlterCluster}},

	// The HTTP API: topics.
	HTTPAPI + "ListTopics":        {Permissions: []Permission{DescribeTopic}, AnyUser: true},
	HTTPAPI + "CreateTopic":       {Permissions: []Permission{CreateTopic}},
	HTTPAPI + "GetTopic":          {Permissions: []Permission{DescribeTopic}},
	HTTPAPI + "AlterTopic":        {Permissions: []Permission{AlterTopicConfigs, AlterTopic}},
	HTTPAPI + "DeleteTopic":       {Permissions: []Permission{DeleteTopic}},
	HTTPAPI + "TrimTopic":         {Permissions: []Permission{DeleteTopic}},
	HTTPAPI + "ListPartitions":    {Permissions: []Permission{DescribeTopic}},
	HTTPAPI + "GetTopicConfigs":   {Permissions: []Permission{DescribeTopicConfigs}},
	HTTPAPI + "AlterTopicConfigs": {Permissions: []Permission{AlterTopicConfigs}},

	// The HTTP API: the trash.
	HTTPAPI + "ListDeletedTopics":      {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "UndeleteTopic":          {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "DeleteTopicPermanently": {Permissions: []Permission{AlterCluster}},

	// The HTTP API: records.
	HTTPAPI + "ProduceRecords":  {Permissions: []Permission{WriteTopic}, Quota: access.ProduceBytes},
	HTTPAPI + "ListRecords":     {Permissions: []Permission{ReadTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "ContinueRecords": {Permissions: []Permission{ReadTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "GetRecord":       {Permissions: []Permission{ReadTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "TailRecords":     {Permissions: []Permission{ReadTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "SearchRecords":   {Permissions: []Permission{ReadTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "ContinueSearch":  {Permissions: []Permission{ReadTopic}, Quota: access.ConsumeBytes},

	// The HTTP API: groups.
	HTTPAPI + "ListGroups":    {Permissions: []Permission{DescribeGroup}, AnyUser: true},
	HTTPAPI + "GetGroup":      {Permissions: []Permission{DescribeGroup}},
	HTTPAPI + "DeleteGroup":   {Permissions: []Permission{DeleteGroup}},
	HTTPAPI + "GetOffsets":    {Permissions: []Permission{DescribeGroup, DescribeTopic}},
	HTTPAPI + "CommitOffsets": {Permissions: []Permission{ReadGroup, ReadTopic}, Commits: true},
	HTTPAPI + "PlanGroupUndo": {Permissions: []Permission{DescribeGroup}},
	HTTPAPI + "UndoGroup":     {Permissions: []Permission{ReadGroup, ReadTopic}},
	HTTPAPI + "PlanReset":     {Permissions: []Permission{DescribeGroup, DescribeTopic}},

	// The HTTP API: queues.
	HTTPAPI + "CreateQueue":    {Permissions: []Permission{ReadGroup, ReadTopic, AlterGroupConfigs}},
	HTTPAPI + "AlterQueue":     {Permissions: []Permission{AlterGroupConfigs, ReadGroup, DeleteGroup, ReadTopic}},
	HTTPAPI + "ReceiveRecords": {Permissions: []Permission{ReadGroup, ReadTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "SettleRecords":  {Permissions: []Permission{ReadGroup, ReadTopic}, Commits: true},
	HTTPAPI + "ListQueues":     {Permissions: []Permission{DescribeGroup}, AnyUser: true},
	HTTPAPI + "GetQueue":       {Permissions: []Permission{DescribeGroup}},
	HTTPAPI + "ListUnsettled":  {Permissions: []Permission{DescribeGroup, DescribeTopic}},
	HTTPAPI + "ListRedriven":   {Permissions: []Permission{DescribeGroup}},
	HTTPAPI + "ResetQueue":     {Permissions: []Permission{ReadGroup, ReadTopic}},
	HTTPAPI + "RedriveQueue":   {Permissions: []Permission{ReadGroup, ReadTopic}},
	HTTPAPI + "DeleteQueue":    {Permissions: []Permission{DeleteGroup}},

	// The HTTP API: transactions.
	HTTPAPI + "ListTransactions": {Permissions: []Permission{DescribeTransactionalID}, AnyUser: true},
	HTTPAPI + "GetTransaction":   {Permissions: []Permission{DescribeTransactionalID}, Alternatives: []Permission{DescribeGroup}},
	HTTPAPI + "AbortTransaction": {Permissions: []Permission{WriteTransactionalID}, Alternatives: []Permission{ReadGroup, AlterCluster}},

	// The HTTP API: subjects.
	HTTPAPI + "ListSubjects":      {Permissions: []Permission{ReadSubject}, AnyUser: true},
	HTTPAPI + "GetSubject":        {Permissions: []Permission{ReadSubject}},
	HTTPAPI + "AlterSubject":      {Permissions: []Permission{AlterSubjectConfigs}},
	HTTPAPI + "DeleteSubject":     {Permissions: []Permission{DeleteSubject}},
	HTTPAPI + "GetSubjectVersion": {Permissions: []Permission{ReadSubject}},
	HTTPAPI + "CheckSchema":       {Permissions: []Permission{ReadSubject}},
	HTTPAPI + "RegisterSchema":    {Permissions: []Permission{WriteSubject}},

	// The HTTP API: the cluster.
	HTTPAPI + "GetCluster":        {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	HTTPAPI + "ListClusterEvents": {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	HTTPAPI + "ListClients":       {Permissions: []Permission{DescribeCluster}, Diagnostic: true},
	HTTPAPI + "GetClusterStorage": {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "CordonNode":        {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "UncordonNode":      {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "DrainNode":         {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "UndrainNode":       {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "DecommissionNode":  {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "TransferLeader":    {Permissions: []Permission{AlterCluster}},

	// The HTTP API: moves and the balancer.
	HTTPAPI + "ListMoves":      {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "MovePartitions": {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "CancelMove":     {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "PinPartitions":  {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "GetBalance":     {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "SetBalanceMode": {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "SetShardCount":  {Permissions: []Permission{AlterCluster}},

	// The HTTP API: mirrors.
	HTTPAPI + "ListMirrors":   {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "GetMirror":     {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "VerifyMirror":  {Permissions: []Permission{DescribeCluster}},
	HTTPAPI + "AlterMirror":   {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "PauseMirror":   {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "ResumeMirror":  {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "ResetMirror":   {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "PromoteMirror": {Permissions: []Permission{AlterCluster}},
	HTTPAPI + "DeleteMirror":  {Permissions: []Permission{AlterCluster}},

	// The HTTP API: charts.
	HTTPAPI + "GetCharts": {Permissions: []Permission{DescribeCluster, DescribeTopic, DescribeGroup}},

	// The Confluent-compatible routes of the schema registry. The routes for the settings of a subject also accept a
	// context, which requires AlterCluster.
	HTTPRegistry + "GetRoot":                   {AllowAnonymous: true},
	HTTPRegistry + "GetClusterID":              {AnyUser: true},
	HTTPRegistry + "GetServerVersion":          {AnyUser: true},
	HTTPRegistry + "ListSchemaTypes":           {AnyUser: true},
	HTTPRegistry + "ListContexts":              {AnyUser: true},
	HTTPRegistry + "ListSchemas":               {Permissions: []Permission{ReadSubject}, AnyUser: true},
	HTTPRegistry + "ListSubjects":              {Permissions: []Permission{ReadSubject}, AnyUser: true},
	HTTPRegistry + "GetSchema":                 {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "GetSchemaText":             {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "ListSchemaSubjects":        {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "ListSchemaVersions":        {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "GetSchemaByGUID":           {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "ListGUIDIDs":               {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "LookUpSchema":              {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "ListVersions":              {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "GetVersion":                {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "GetVersionText":            {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "GetVersionByMetadata":      {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "ListReferrers":             {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "CheckCompatibility":        {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "CheckVersionCompatibility": {Permissions: []Permission{ReadSubject}},
	HTTPRegistry + "RegisterSchema":            {Permissions: []Permission{WriteSubject}},
	HTTPRegistry + "DeleteSubject":             {Permissions: []Permission{DeleteSubject}},
	HTTPRegistry + "DeleteVersion":             {Permissions: []Permission{DeleteSubject}},
	HTTPRegistry + "GetGlobalConfig":           {Permissions: []Permission{ReadSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetGlobalConfig":           {Permissions: []Permission{AlterCluster}},
	HTTPRegistry + "DeleteGlobalConfig":        {Permissions: []Permission{AlterCluster}},
	HTTPRegistry + "GetConfig":                 {Permissions: []Permission{ReadSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetConfig":                 {Permissions: []Permission{AlterSubjectConfigs}, Alternatives: []Permission{AlterCluster, WriteSubject}},
	HTTPRegistry + "DeleteConfig":              {Permissions: []Permission{AlterSubjectConfigs}, Alternatives: []Permission{AlterCluster}},
	HTTPRegistry + "GetGlobalMode":             {Permissions: []Permission{ReadSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetGlobalMode":             {Permissions: []Permission{AlterCluster}},
	HTTPRegistry + "DeleteGlobalMode":          {Permissions: []Permission{AlterCluster}},
	HTTPRegistry + "GetMode":                   {Permissions: []Permission{ReadSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetMode":                   {Permissions: []Permission{AlterSubjectConfigs}, Alternatives: []Permission{AlterCluster}},
	HTTPRegistry + "DeleteMode":                {Permissions: []Permission{AlterSubjectConfigs}, Alternatives: []Permission{AlterCluster}},
}
