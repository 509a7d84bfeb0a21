import { execFileSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { supervisorText } from '#agent/sandbox/calls/supervisor-text.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

const FAMILY_WITH_WRAPPED_IDS = String.raw`
  sub fork_with_id { open my $last, '>', '/proc/sys/kernel/ns_last_pid' or die $!; syswrite $last, $_[0] - 1; fork // die $! }
  pipe my $started, my $starting or die $!;
  if (fork_with_id(500) == 0) { fork_with_id(400); close $starting; sleep }
  close $starting;
  readline $started;
  print join ' ', descendants();`;

it.runIf(hasFullSandbox)('lists a parent before its child, although the ids have wrapped around', () => {
  const namespaces = ['--user', '--map-root-user', '--pid', '--fork', '--mount-proc'];
  const program = ['perl', '-e', supervisorText() + FAMILY_WITH_WRAPPED_IDS, process.arch];
  expect(execFileSync('unshare', [...namespaces, ...program], { encoding: 'utf8' })).toBe('500 400');
});
