import { expect, it } from 'vitest';

import { definitionOf, isSelfContained } from '#actors/model-pool/server-definition.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

function serverOf(fields: object = {}, order: object = {}) {
  const spec = JobSpec.parse({ version: 1, name: 'm', run: ['serve', 'a'], shards: { count: 1 }, ...fields });
  return { spec, order: { model: 'm', port: 8_000, startSeconds: 900, sha256: 'a', ...order } };
}

it.for([
  [{ limits: { memoryMiB: 9_000 } }, {}, true],
  [{ constraints: { pools: ['gpu'] }, resources: { cores: 8 }, priority: 5 }, {}, true],
  [{}, { startSeconds: 5, sha256: 'b' }, true],
  [{ run: ['serve', 'b'] }, {}, false],
  [{ env: { MODEL: 'b' } }, {}, false],
  [{ bundles: [{ object: { sha256: 'b'.repeat(64), size: 1 } }] }, {}, false],
  [{}, { serverModel: 'b' }, false],
] as const)('a server with %j and %j has the same answers: %s', ([fields, order, isSame]) => {
  expect(definitionOf(serverOf(fields, order)) === definitionOf(serverOf())).toBe(isSame);
});

it('a server that reads from a network, a mount, a bucket, a tag or its machine’s software may load other weights', () => {
  const { spec } = serverOf({ environment: { image: `team/server@sha256:${'a'.repeat(64)}` } });
  const sources = [
    { network: { allow: ['hub.example:443'] } },
    { mounts: ['models'] },
    { buckets: {} },
    { environment: { image: 'team/server:1.2' } },
    { environment: undefined },
  ];
  expect(isSelfContained({ spec })).toBe(true);
  expect(sources.filter((source) => isSelfContained({ spec: { ...spec, ...source } }))).toEqual([]);
});
