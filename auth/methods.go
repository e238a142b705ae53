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
	schemaPrefix   = "/streamhouse.v1.SchemaService/"
)

var (
	readTopic               = Permission{access.Read, access.Topics}
	writeTopic              = Permission{access.Write, access.Topics}
	createTopic             = Permission{access.Create, access.Topics}
	deleteTopic             = Permission{access.Delete, access.Topics}
	alterTopic              = Permission{access.Alter, access.Topics}
	describeTopic           = Permission{access.Describe, access.Topics}
	alterTopicConfigs       = Permission{access.AlterConfigs, access.Topics}
	describeTopicConfigs    = Permission{access.DescribeConfigs, access.Topics}
	readGroup               = Permission{access.Read, access.Groups}
	deleteGroup             = Permission{access.Delete, access.Groups}
	describeGroup           = Permission{access.Describe, access.Groups}
	describeGroupConfigs    = Permission{access.DescribeConfigs, access.Groups}
	alterGroupConfigs       = Permission{access.AlterConfigs, access.Groups}
	writeTransactionalID    = Permission{access.Write, access.TransactionalIDs}
	describeTransactionalID = Permission{access.Describe, access.TransactionalIDs}
	readSubject             = Permission{access.Read, access.Subjects}
	writeSubject            = Permission{access.Write, access.Subjects}
	deleteSubject           = Permission{access.Delete, access.Subjects}
	alterSubjectConfigs     = Permission{access.AlterConfigs, access.Subjects}
	alterClusterConfigs     = Permission{access.AlterConfigs, access.Clusters}
	alterCluster            = Permission{access.Alter, access.Clusters}
	describeCluster         = Permission{access.Describe, access.Clusters}
	describeClusterConfigs  = Permission{access.DescribeConfigs, access.Clusters}
)

// Methods holds the rules for every request type of every listener. A method that is not listed requires permission to
// alter the cluster. An integration test sends every request that a node supports, with and without each of its
// permissions.
var Methods = map[string]Method{
	servicePrefix + "CreateTopic":          {Permissions: []Permission{createTopic}},
	servicePrefix + "GetTopic":             {Permissions: []Permission{describeTopic}},
	servicePrefix + "ListTopics":           {Permissions: []Permission{describeTopic}, AnyUser: true},
	servicePrefix + "AlterTopic":           {Permissions: []Permission{alterTopicConfigs, alterTopic}},
	servicePrefix + "DeleteTopic":          {Permissions: []Permission{deleteTopic}},
	servicePrefix + "InitProducer":         {Permissions: []Permission{writeTopic}},
	servicePrefix + "Produce":              {Permissions: []Permission{writeTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceBatch":         {Permissions: []Permission{writeTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceRecordBatches": {Permissions: []Permission{writeTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceConditional":   {Permissions: []Permission{writeTopic}, Quota: access.ProduceBytes},
	servicePrefix + "ProduceStream":        {Permissions: []Permission{writeTopic}, Quota: access.ProduceBytes},
	servicePrefix + "InitTransactions":     {Permissions: []Permission{writeTransactionalID, readGroup}},
	servicePrefix + "CommitTransaction":    {Permissions: []Permission{writeTransactionalID, writeTopic, readGroup, readTopic}, Quota: access.ProduceBytes},
	servicePrefix + "Consume":              {Permissions: []Permission{readTopic, readGroup}, Quota: access.ConsumeBytes},
	servicePrefix + "ConsumeRecordBatches": {Permissions: []Permission{readTopic, readGroup}, Quota: access.ConsumeBytes},
	servicePrefix + "ConsumeStream":        {Permissions: []Permission{readTopic, readGroup}, Quota: access.ConsumeBytes},
	servicePrefix + "ListOffsets":          {Permissions: []Permission{describeTopic}},
	servicePrefix + "CommitOffset":         {Permissions: []Permission{readGroup, readTopic}},
	servicePrefix + "GetOffset":            {Permissions: []Permission{describeGroup, describeTopic}},
	servicePrefix + "GroupHeartbeat":       {Permissions: []Permission{readGroup, readTopic}},
	servicePrefix + "LeaveGroup":           {Permissions: []Permission{readGroup}},
	servicePrefix + "ListGroups":           {Permissions: []Permission{describeGroup}, AnyUser: true},
	servicePrefix + "DescribeGroup":        {Permissions: []Permission{describeGroup}},
	servicePrefix + "DeleteGroup":          {Permissions: []Permission{deleteGroup}},

	// The permissions on a consumer group also apply to the transactional ids that are generated for it.
	servicePrefix + "ListTransactions":    {Permissions: []Permission{describeTransactionalID}, AnyUser: true},
	servicePrefix + "DescribeTransaction": {Permissions: []Permission{describeTransactionalID}, Alternatives: []Permission{describeGroup}},
	servicePrefix + "AbortTransaction":    {Permissions: []Permission{writeTransactionalID}, Alternatives: []Permission{readGroup, alterCluster}},

	clusterPrefix + "GetClusterStatus":  {Permissions: []Permission{describeCluster}, Diagnostic: true},
	clusterPrefix + "ListClusterEvents": {Permissions: []Permission{describeCluster}, Diagnostic: true},
	clusterPrefix + "GetClusterStorage": {Permissions: []Permission{describeCluster}},
	clusterPrefix + "DrainNode":         {Permissions: []Permission{alterCluster}},
	clusterPrefix + "UndrainNode":       {Permissions: []Permission{alterCluster}},
	clusterPrefix + "DecommissionNode":  {Permissions: []Permission{alterCluster}},
	clusterPrefix + "TransferLeader":    {Permissions: []Permission{alterCluster}},
	clusterPrefix + "HoldUpgrade":       {Permissions: []Permission{alterCluster}},

	scalingPrefix + "MovePartitions": {Permissions: []Permission{alterCluster}},
	scalingPrefix + "ListMoves":      {Permissions: []Permission{describeCluster}},
	scalingPrefix + "CancelMove":     {Permissions: []Permission{alterCluster}},
	scalingPrefix + "PinPartitions":  {Permissions: []Permission{alterCluster}},
	scalingPrefix + "SetShardCount":  {Permissions: []Permission{alterCluster}},
	scalingPrefix + "ShrinkCluster":  {Permissions: []Permission{alterCluster}},
	scalingPrefix + "GetBalance":     {Permissions: []Permission{describeCluster}},
	scalingPrefix + "SetBalanceMode": {Permissions: []Permission{alterCluster}},

	securityPrefix + "GetSecurity":     {AnyUser: true},
	securityPrefix + "SetSecurityMode": {Permissions: []Permission{alterCluster}},
	securityPrefix + "CreateUser":      {Permissions: []Permission{alterCluster}},
	securityPrefix + "AlterUser":       {Permissions: []Permission{alterCluster}},
	securityPrefix + "DeleteUser":      {Permissions: []Permission{alterCluster}},
	securityPrefix + "ListUsers":       {Permissions: []Permission{describeCluster}},
	securityPrefix + "SetPassword":     {Permissions: []Permission{alterCluster}},
	securityPrefix + "CreateToken":     {Permissions: []Permission{alterCluster}},
	securityPrefix + "DeleteToken":     {Permissions: []Permission{alterCluster}},
	securityPrefix + "ChangeAcls":      {Permissions: []Permission{alterCluster}},
	securityPrefix + "ListAcls":        {Permissions: []Permission{describeCluster}},
	securityPrefix + "SetQuotas":       {Permissions: []Permission{alterCluster}},
	securityPrefix + "ListQuotas":      {Permissions: []Permission{describeCluster}},

	// The settings of a context, and imports, require permission to alter the cluster.
	schemaPrefix + "ListSubjects":         {Permissions: []Permission{readSubject}, AnyUser: true},
	schemaPrefix + "ListSchemaVersions":   {Permissions: []Permission{readSubject}},
	schemaPrefix + "GetSchema":            {Permissions: []Permission{readSubject}},
	schemaPrefix + "RegisterSchema":       {Permissions: []Permission{writeSubject}},
	schemaPrefix + "CheckSchema":          {Permissions: []Permission{readSubject}},
	schemaPrefix + "DeleteSchemaVersions": {Permissions: []Permission{deleteSubject}},
	schemaPrefix + "GetSchemaSettings":    {Permissions: []Permission{readSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	schemaPrefix + "SetSchemaConfig":      {Permissions: []Permission{alterSubjectConfigs}, Alternatives: []Permission{alterCluster}},
	schemaPrefix + "SetSchemaMode":        {Permissions: []Permission{alterSubjectConfigs}, Alternatives: []Permission{alterCluster}},

	"/grpc.health.v1.Health/Check": {AllowAnonymous: true},
	"/grpc.health.v1.Health/List":  {AllowAnonymous: true},
	"/grpc.health.v1.Health/Watch": {AllowAnonymous: true},

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {Permissions: []Permission{describeCluster}, Diagnostic: true},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {Permissions: []Permission{describeCluster}, Diagnostic: true},

	HTTPMetrics: {Permissions: []Permission{describeCluster}, Diagnostic: true},
	HTTPDebug:   {Permissions: []Permission{alterCluster}, Diagnostic: true},

	// The HTTP API: sessions and access control.
	HTTPAPI + "GetOpenAPI":      {AllowAnonymous: true},
	HTTPAPI + "GetSession":      {AllowAnonymous: true},
	HTTPAPI + "CreateSession":   {AllowAnonymous: true},
	HTTPAPI + "DeleteSession":   {AllowAnonymous: true},
	HTTPAPI + "SetSecurityMode": {Permissions: []Permission{alterCluster}},
	HTTPAPI + "ListUsers":       {Permissions: []Permission{describeCluster}},
	HTTPAPI + "CreateUser":      {Permissions: []Permission{alterCluster}},
	HTTPAPI + "AlterUser":       {Permissions: []Permission{alterCluster}},
	HTTPAPI + "DeleteUser":      {Permissions: []Permission{alterCluster}},
	HTTPAPI + "SetPassword":     {Permissions: []Permission{alterCluster}},
	HTTPAPI + "CreateToken":     {Permissions: []Permission{alterCluster}},
	HTTPAPI + "DeleteToken":     {Permissions: []Permission{alterCluster}},
	HTTPAPI + "ListACLs":        {Permissions: []Permission{describeCluster}},
	HTTPAPI + "ChangeACLs":      {Permissions: []Permission{alterCluster}},
	HTTPAPI + "ListQuotas":      {Permissions: []Permission{describeCluster}},
	HTTPAPI + "SetQuotas":       {Permissions: []Permission{alterCluster}},

	// The HTTP API: topics.
	HTTPAPI + "ListTopics":        {Permissions: []Permission{describeTopic}, AnyUser: true},
	HTTPAPI + "CreateTopic":       {Permissions: []Permission{createTopic}},
	HTTPAPI + "GetTopic":          {Permissions: []Permission{describeTopic}},
	HTTPAPI + "AlterTopic":        {Permissions: []Permission{alterTopicConfigs, alterTopic}},
	HTTPAPI + "DeleteTopic":       {Permissions: []Permission{deleteTopic}},
	HTTPAPI + "ListPartitions":    {Permissions: []Permission{describeTopic}},
	HTTPAPI + "GetTopicConfigs":   {Permissions: []Permission{describeTopicConfigs}},
	HTTPAPI + "AlterTopicConfigs": {Permissions: []Permission{alterTopicConfigs}},

	// The HTTP API: records.
	HTTPAPI + "ProduceRecords":  {Permissions: []Permission{writeTopic}, Quota: access.ProduceBytes},
	HTTPAPI + "ListRecords":     {Permissions: []Permission{readTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "ContinueRecords": {Permissions: []Permission{readTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "GetRecord":       {Permissions: []Permission{readTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "TailRecords":     {Permissions: []Permission{readTopic}, Quota: access.ConsumeBytes},
	HTTPAPI + "SearchRecords":   {Permissions: []Permission{readTopic}, Quota: access.ConsumeBytes},

	// The HTTP API: groups.
	HTTPAPI + "ListGroups":    {Permissions: []Permission{describeGroup}, AnyUser: true},
	HTTPAPI + "GetGroup":      {Permissions: []Permission{describeGroup}},
	HTTPAPI + "DeleteGroup":   {Permissions: []Permission{deleteGroup}},
	HTTPAPI + "GetOffsets":    {Permissions: []Permission{describeGroup, describeTopic}},
	HTTPAPI + "CommitOffsets": {Permissions: []Permission{readGroup, readTopic}},
	HTTPAPI + "PlanReset":     {Permissions: []Permission{describeGroup, describeTopic}},

	// The HTTP API: transactions.
	HTTPAPI + "ListTransactions": {Permissions: []Permission{describeTransactionalID}, AnyUser: true},
	HTTPAPI + "GetTransaction":   {Permissions: []Permission{describeTransactionalID}, Alternatives: []Permission{describeGroup}},
	HTTPAPI + "AbortTransaction": {Permissions: []Permission{writeTransactionalID}, Alternatives: []Permission{readGroup, alterCluster}},

	// The HTTP API: subjects.
	HTTPAPI + "ListSubjects":      {Permissions: []Permission{readSubject}, AnyUser: true},
	HTTPAPI + "GetSubject":        {Permissions: []Permission{readSubject}},
	HTTPAPI + "AlterSubject":      {Permissions: []Permission{alterSubjectConfigs}},
	HTTPAPI + "DeleteSubject":     {Permissions: []Permission{deleteSubject}},
	HTTPAPI + "GetSubjectVersion": {Permissions: []Permission{readSubject}},
	HTTPAPI + "CheckSchema":       {Permissions: []Permission{readSubject}},
	HTTPAPI + "RegisterSchema":    {Permissions: []Permission{writeSubject}},

	// The HTTP API: the cluster.
	HTTPAPI + "GetCluster":        {Permissions: []Permission{describeCluster}, Diagnostic: true},
	HTTPAPI + "ListClusterEvents": {Permissions: []Permission{describeCluster}, Diagnostic: true},
	HTTPAPI + "GetClusterStorage": {Permissions: []Permission{describeCluster}},
	HTTPAPI + "DrainNode":         {Permissions: []Permission{alterCluster}},
	HTTPAPI + "UndrainNode":       {Permissions: []Permission{alterCluster}},
	HTTPAPI + "DecommissionNode":  {Permissions: []Permission{alterCluster}},
	HTTPAPI + "TransferLeader":    {Permissions: []Permission{alterCluster}},

	// The HTTP API: moves and the balancer.
	HTTPAPI + "ListMoves":      {Permissions: []Permission{describeCluster}},
	HTTPAPI + "MovePartitions": {Permissions: []Permission{alterCluster}},
	HTTPAPI + "CancelMove":     {Permissions: []Permission{alterCluster}},
	HTTPAPI + "PinPartitions":  {Permissions: []Permission{alterCluster}},
	HTTPAPI + "GetBalance":     {Permissions: []Permission{describeCluster}},
	HTTPAPI + "SetBalanceMode": {Permissions: []Permission{alterCluster}},
	HTTPAPI + "SetShardCount":  {Permissions: []Permission{alterCluster}},

	// The HTTP API: charts.
	HTTPAPI + "GetCharts": {Permissions: []Permission{describeCluster, describeTopic, describeGroup}},

	// The Confluent-compatible routes of the schema registry. The routes for the settings of a subject also accept a
	// context, which requires alterCluster.
	HTTPRegistry + "GetRoot":                   {AllowAnonymous: true},
	HTTPRegistry + "GetClusterID":              {AnyUser: true},
	HTTPRegistry + "GetServerVersion":          {AnyUser: true},
	HTTPRegistry + "ListSchemaTypes":           {AnyUser: true},
	HTTPRegistry + "ListContexts":              {AnyUser: true},
	HTTPRegistry + "ListSchemas":               {Permissions: []Permission{readSubject}, AnyUser: true},
	HTTPRegistry + "ListSubjects":              {Permissions: []Permission{readSubject}, AnyUser: true},
	HTTPRegistry + "GetSchema":                 {Permissions: []Permission{readSubject}},
	HTTPRegistry + "GetSchemaText":             {Permissions: []Permission{readSubject}},
	HTTPRegistry + "ListSchemaSubjects":        {Permissions: []Permission{readSubject}},
	HTTPRegistry + "ListSchemaVersions":        {Permissions: []Permission{readSubject}},
	HTTPRegistry + "GetSchemaByGUID":           {Permissions: []Permission{readSubject}},
	HTTPRegistry + "ListGUIDIDs":               {Permissions: []Permission{readSubject}},
	HTTPRegistry + "LookUpSchema":              {Permissions: []Permission{readSubject}},
	HTTPRegistry + "ListVersions":              {Permissions: []Permission{readSubject}},
	HTTPRegistry + "GetVersion":                {Permissions: []Permission{readSubject}},
	HTTPRegistry + "GetVersionText":            {Permissions: []Permission{readSubject}},
	HTTPRegistry + "GetVersionByMetadata":      {Permissions: []Permission{readSubject}},
	HTTPRegistry + "ListReferrers":             {Permissions: []Permission{readSubject}},
	HTTPRegistry + "CheckCompatibility":        {Permissions: []Permission{readSubject}},
	HTTPRegistry + "CheckVersionCompatibility": {Permissions: []Permission{readSubject}},
	HTTPRegistry + "RegisterSchema":            {Permissions: []Permission{writeSubject}},
	HTTPRegistry + "DeleteSubject":             {Permissions: []Permission{deleteSubject}},
	HTTPRegistry + "DeleteVersion":             {Permissions: []Permission{deleteSubject}},
	HTTPRegistry + "GetGlobalConfig":           {Permissions: []Permission{readSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetGlobalConfig":           {Permissions: []Permission{alterCluster}},
	HTTPRegistry + "DeleteGlobalConfig":        {Permissions: []Permission{alterCluster}},
	HTTPRegistry + "GetConfig":                 {Permissions: []Permission{readSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetConfig":                 {Permissions: []Permission{alterSubjectConfigs}, Alternatives: []Permission{alterCluster, writeSubject}},
	HTTPRegistry + "DeleteConfig":              {Permissions: []Permission{alterSubjectConfigs}, Alternatives: []Permission{alterCluster}},
	HTTPRegistry + "GetGlobalMode":             {Permissions: []Permission{readSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetGlobalMode":             {Permissions: []Permission{alterCluster}},
	HTTPRegistry + "DeleteGlobalMode":          {Permissions: []Permission{alterCluster}},
	HTTPRegistry + "GetMode":                   {Permissions: []Permission{readSubject}, Alternatives: []Permission{{access.DescribeConfigs, access.Subjects}}},
	HTTPRegistry + "SetMode":                   {Permissions: []Permission{alterSubjectConfigs}, Alternatives: []Permission{alterCluster}},
	HTTPRegistry + "DeleteMode":                {Permissions: []Permission{alterSubjectConfigs}, Alternatives: []Permission{alterCluster}},

	Kafka + "ApiVersions":                  {AllowAnonymous: true},
	Kafka + "SASLHandshake":                {AllowAnonymous: true},
	Kafka + "SASLAuthenticate":             {AllowAnonymous: true},
	Kafka + "DescribeCluster":              {AnyUser: true},
	Kafka + "Metadata":                     {Permissions: []Permission{describeTopic}, AnyUser: true},
	Kafka + "Produce":                      {Permissions: []Permission{writeTopic, writeTransactionalID}, Quota: access.ProduceBytes},
	Kafka + "InitProducerID":               {Permissions: []Permission{writeTopic, writeTransactionalID}},
	Kafka + "AddPartitionsToTxn":           {Permissions: []Permission{writeTransactionalID, writeTopic}},
	Kafka + "AddOffsetsToTxn":              {Permissions: []Permission{writeTransactionalID, readGroup}},
	Kafka + "TxnOffsetCommit":              {Permissions: []Permission{writeTransactionalID, readGroup, readTopic}},
	Kafka + "EndTxn":                       {Permissions: []Permission{writeTransactionalID}},
	Kafka + "WriteTxnMarkers":              {Permissions: []Permission{alterCluster}}, // or writeTransactionalID
	Kafka + "DescribeTransactions":         {Permissions: []Permission{describeTransactionalID}},
	Kafka + "DescribeProducers":            {Permissions: []Permission{readTopic}},
	Kafka + "Fetch":                        {Permissions: []Permission{readTopic}, Quota: access.ConsumeBytes},
	Kafka + "ListOffsets":                  {Permissions: []Permission{describeTopic}},
	Kafka + "OffsetForLeaderEpoch":         {Permissions: []Permission{describeTopic}},
	Kafka + "CreateTopics":                 {Permissions: []Permission{createTopic}},
	Kafka + "CreatePartitions":             {Permissions: []Permission{alterTopic}},
	Kafka + "DeleteTopics":                 {Permissions: []Permission{deleteTopic}},
	Kafka + "DeleteRecords":                {Permissions: []Permission{deleteTopic}},
	Kafka + "DescribeConfigs":              {Permissions: []Permission{describeTopicConfigs, describeGroupConfigs, describeClusterConfigs}},
	Kafka + "AlterConfigs":                 {Permissions: []Permission{alterTopicConfigs, alterGroupConfigs, alterClusterConfigs}},
	Kafka + "IncrementalAlterConfigs":      {Permissions: []Permission{alterTopicConfigs, alterGroupConfigs, alterClusterConfigs}},
	Kafka + "FindCoordinator":              {Permissions: []Permission{describeGroup, describeTransactionalID}},
	Kafka + "JoinGroup":                    {Permissions: []Permission{readGroup}},
	Kafka + "SyncGroup":                    {Permissions: []Permission{readGroup}},
	Kafka + "Heartbeat":                    {Permissions: []Permission{readGroup}},
	Kafka + "LeaveGroup":                   {Permissions: []Permission{readGroup}},
	Kafka + "ConsumerGroupHeartbeat":       {Permissions: []Permission{readGroup, readTopic}},
	Kafka + "OffsetCommit":                 {Permissions: []Permission{readGroup, readTopic}},
	Kafka + "OffsetFetch":                  {Permissions: []Permission{describeGroup, describeTopic}},
	Kafka + "OffsetDelete":                 {Permissions: []Permission{deleteGroup, readTopic}},
	Kafka + "ListGroups":                   {Permissions: []Permission{describeGroup}, AnyUser: true},
	Kafka + "DescribeGroups":               {Permissions: []Permission{describeGroup}},
	Kafka + "ConsumerGroupDescribe":        {Permissions: []Permission{describeGroup}},
	Kafka + "DeleteGroups":                 {Permissions: []Permission{deleteGroup}},
	Kafka + "DescribeLogDirs":              {Permissions: []Permission{describeCluster}},
	Kafka + "ListPartitionReassignments":   {Permissions: []Permission{describeCluster}},
	Kafka + "AlterPartitionAssignments":    {Permissions: []Permission{alterCluster}},
	Kafka + "AlterReplicaLogDirs":          {Permissions: []Permission{alterCluster}},
	Kafka + "ElectLeaders":                 {Permissions: []Permission{alterCluster}},
	Kafka + "DescribeQuorum":               {Permissions: []Permission{describeCluster}},
	Kafka + "DescribeTopicPartitions":      {Permissions: []Permission{describeTopic}, AnyUser: true},
	Kafka + "ListConfigResources":          {Permissions: []Permission{describeClusterConfigs}},
	Kafka + "ListTransactions":             {Permissions: []Permission{describeTransactionalID}, AnyUser: true},
	Kafka + "DescribeACLs":                 {Permissions: []Permission{describeCluster}},
	Kafka + "CreateACLs":                   {Permissions: []Permission{alterCluster}},
	Kafka + "DeleteACLs":                   {Permissions: []Permission{alterCluster}},
	Kafka + "DescribeUserSCRAMCredentials": {Permissions: []Permission{describeCluster}},
	Kafka + "AlterUserSCRAMCredentials":    {Permissions: []Permission{alterCluster}},
	Kafka + "DescribeClientQuotas":         {Permissions: []Permission{describeCluster}},
	Kafka + "AlterClientQuotas":            {Permissions: []Permission{alterCluster}},
}
