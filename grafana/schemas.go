package grafana

func schemaPanels() []Panel {
	return []Panel{
		graph("Schemas: validated records", "Records per second that arrived for topics with schema validation, by result. Any result other than valid rejects the record's batch, unless the topic only observes.",
			style{unit: recordsPerSecond, steps: activitySteps()},
			query{rate("result", "streamhouse_schema_validations_total"+nodeSelector), "{{result}}"}),
		graph("Schemas: registrations", "Requests per second to register a schema, by result. A steady rate of created means that an application generates schemas, which fills the registry.",
			style{unit: opsPerSecond, steps: activitySteps()},
			query{rate("result", "streamhouse_schema_registrations_total"+nodeSelector), "{{result}}"}),
		graph("Schemas: limits", "Usage of the registry's limits of 100,000 versions and 64 MiB. At 100%, the registry rejects new versions.",
			style{unit: ratio, steps: greenThen(threshold(0.8, "orange"), threshold(1, "red"))},
			query{"max(streamhouse_schema_versions) * 1e-5", "versions"},
			query{"max(streamhouse_schema_stored_bytes) * 2 ^ -26", "bytes"}),
		graph("Schemas: wait for the backup", "How long changes to the registry have been waiting to be saved to the object store. It is normally close to 0. Uploads of records wait for that backup.",
			style{unit: seconds, steps: greenThen(threshold(10, "orange"), threshold(30, "red"))},
			query{ifMetadataLed("max(streamhouse_schema_unsaved_seconds)"), "oldest unsaved change"}),
	}
}
