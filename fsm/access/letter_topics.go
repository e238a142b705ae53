package access

import "strings"

// LetterPrefix starts the name of an automatic dead-letter topic. The rest is the name of the topic whose failed jobs
// it holds.
const LetterPrefix = "__dead."

// JobTopic returns the topic whose records an automatic dead-letter topic has copies of, or the name itself if it is
// that of another topic. A queue may consume letters, so the prefix can repeat.
func JobTopic(name string) string {
	for strings.HasPrefix(name, LetterPrefix) {
		name = name[len(LetterPrefix):]
	}
	return name
}

// decideLetters decides for an automatic dead-letter topic. It has copies of another topic's records, so only the ACLs
// of that topic can allow an operation. A deny on either topic wins.
func (s *State) decideLetters(v verdict, r Resource) (allowed bool, deniedBy *ACL) {
	v.deniedBy = s.collect(v, r).deniedBy
	v = s.collect(v, Topic(JobTopic(r.Name)))
	return v.result()
}
