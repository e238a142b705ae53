package install

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

const pom = `<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>matrix</groupId><artifactId>driver</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>%s</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
`

// Short-lived JVMs use much less CPU time without the optimizing compiler and the concurrent collector.
const (
	jvmQuickCompiler = "-XX:TieredStopAtLevel=1"
	jvmSerialGC      = "-XX:+UseSerialGC"
)

// mavenMu serializes Maven, whose local repository is not safe for concurrent downloads.
var mavenMu sync.Mutex

// Java downloads a release of kafka-clients and its codec libraries, and compiles a program of one file against them. It
// returns the command that runs the program. source must be an absolute path.
func Java(tb testing.TB, version, source string) []string {
	tb.Helper()
	project := fmt.Sprintf(pom, version)
	jars := filepath.Join(CachedDir(tb, "java-"+version, []string{project}, func(dir string) {
		mavenMu.Lock()
		defer mavenMu.Unlock()
		require.NoError(tb, os.WriteFile(filepath.Join(dir, "pom.xml"), []byte(project), 0o600))
		Run(tb, dir, []string{"MAVEN_OPTS=" + jvmQuickCompiler + " " + jvmSerialGC + " " + os.Getenv("MAVEN_OPTS")},
			"mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=.", "-DincludeScope=runtime")
	}), "*")
	text, err := os.ReadFile(source)
	require.NoError(tb, err)
	classes := CachedDir(tb, "java-driver-"+version, []string{string(text)}, func(dir string) {
		Run(tb, dir, nil, "javac", "-J"+jvmQuickCompiler, "-J"+jvmSerialGC, "--release", "25", "-cp", jars, "-d", ".", source)
	})
	return []string{
		"java", jvmQuickCompiler, jvmSerialGC, "-Xmx256m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", jars + ":" + classes, strings.TrimSuffix(filepath.Base(source), ".java"),
	}
}
