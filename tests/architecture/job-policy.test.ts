import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

const ROOT = path.join(import.meta.dirname, '../..');

/** The ways to ask a spec, a demand or a command whether it belongs to a session or a model server. */
const FLAG_READS = [
  /\bisSession\(/,
  /\b(?:spec|demand)\??\.(?:publish|server|forServer)\b/,
  /\bspec ?-> ?'(?:publish|server|forServer)'/,
  /\bprocess\??\.(?:session|server)\b/,
  /\{[^{}]*\b(?:publish|session|server|forServer)\b[^{}]*\}(?:: (?:JobSpec|Demand|ProcessSpec)\b| = (?:[\w.]+\.)?(?:spec|demand|process)\b)/,
];

/** The code that may read the flags, by the beginning of its path. */
const READERS = [
  // The features themselves.
  'actors/job/sessions/',
  'actors/model-pool/servers/',
  'agent/sessions/',
  // They prepare, run and erase a session's workspace and a server's home folder, and connect its user or its model.
  'agent/attempt/',
  'agent/drivers/process/',
  'agent/erasure/holdings.ts',
  'agent/link/link-attempts.ts',
  'agent/link/link-erasures.ts',
  // They copy the settings into a command.
  'actors/job/attempts/checkpoints.ts',
  'actors/job/attempts/process-spec.ts',
  // They read which model a server serves, and for whom.
  'actors/job/grant-access.ts',
  'actors/placement/demand.ts',
  'actors/placement/fleet-node.ts',
  'actors/placement/hard-filters.ts',
  // Display.
  'actors/job/views/shard-reports.ts',
  'store/job-list.ts',
  // SQL cannot call `policyOf`.
  'store/postgres/claims/hold-quotas.ts',
  'store/postgres/shards/leased-attempts.ts',
  'store/postgres/storage/references.ts',
  'store/migrations/',
];

const readsFlag = (line: string): boolean => FLAG_READS.some((pattern) => pattern.test(line));

it('recognises the reading of a flag, and ignores other sessions and servers', () => {
  const reads = [
    'if (isSession(job.spec))',
    'row.spec.server !== undefined',
    "j.spec -> 'publish' is not null",
    'command.process?.session',
    'function f({ build, publish }: JobSpec)',
    'const { server } = job.demand;',
  ];
  expect(reads.filter(readsFlag)).toEqual(reads);
  expect(['policyOf(spec).savesWork', 'app.server.close()', 'job.publish()', 'const { session } = start;'].filter(readsFlag)).toEqual([]);
});

it('the coordinator and the agent read the policy of sessions and model servers, not their flags', () => {
  const files = globSync('{actors,agent,coordinator,gateway,store}/**/*.ts', { cwd: ROOT }).map((file) => file.replaceAll(path.sep, '/'));
  expect(files).toContain('actors/placement/score.ts');
  const reads = files
    .filter((file) => !READERS.some((reader) => file.startsWith(reader)))
    .flatMap((file) =>
      readFileSync(path.join(ROOT, file), 'utf8')
        .split('\n')
        .filter(readsFlag)
        .map((line) => `${file}: ${line.trim()}`),
    );
  expect(reads, 'read a property of `policyOf(spec)`, or add one').toEqual([]);
});
