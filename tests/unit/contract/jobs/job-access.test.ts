import { describe, expect, it } from 'vitest';

import { accessBlock } from '#contract/agent/access-order.ts';
import { canonicalPattern, covers } from '#contract/jobs/host-pattern.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { programOf } from '#store/program.ts';

describe('host patterns', () => {
  it('have one canonical form', () => {
    const given = ['API.test.', 'a.test:080', '*.a.test', '*', '*:443', 'a.test:*', '0x7f.1:1', '[0:0::1]:1'];
    const canonical = ['api.test:443', 'a.test:80', '*.a.test:443', '*:*', '*:443', 'a.test:*', '127.0.0.1:1', '[::1]:1'];
    expect(given.map(canonicalPattern)).toEqual(canonical);
  });

  it('exclude URLs, inner wildcards and invalid ports', () => {
    const given = ['', 'https://a.test', 'a.test/b', 'u@a.test', 'a*.test', 'a..test', '*.1.2.3', 'a.test:0', 'a.test:65536', '::1'];
    expect(given.filter((text) => canonicalPattern(text) !== null)).toEqual([]);
  });

  it('cover only names below their domain, at their port', () => {
    const inner = ['b.a.test:443', '*.b.a.test:443', 'a.test:443', 'ba.test:443', 'b.a.test.other:443', 'b.a.test:80', '*.test:443'];
    expect(inner.filter((pattern) => covers('*.a.test:443', pattern))).toEqual(['b.a.test:443', '*.b.a.test:443']);
  });
});

describe('a spec with access', () => {
  const command = { version: 1, name: 'a', run: 'true', shards: { count: 1 } };
  const module = { ...command, run: undefined, kind: 'process', module: { sha256: '0'.repeat(64), size: 1 } };

  it.each<[string, object]>([
    ['network.allow.0', { ...command, network: { allow: ['*'] } }],
    ['network.allow.1', { ...command, network: { allow: ['a.test:*', '*:443'] } }],
    ['quorum', { ...command, network: { grid: true }, quorum: 2 }],
    ['trust', { ...command, secrets: ['A'], trust: { maxError: 0.01 } }],
    ['env.A', { ...command, secrets: ['A'], env: { A: 'b' } }],
    ['mounts.0', { ...command, mounts: ['../etc'] }],
    ['mounts', { ...module, kind: 'wasm', mounts: ['a'] }],
  ])('is refused at %s', (path, spec) => {
    expect(JobSpec.safeParse(spec).error?.issues.map((issue) => issue.path.join('.'))).toEqual([path]);
  });

  it('has the default quorum 1 if it may have effects', () => {
    expect([{ secrets: ['A'] }, { mounts: ['a'] }].map((more) => JobSpec.parse({ ...module, ...more }).quorum)).toEqual([1, 2]);
  });

  it('is another program for votes', () => {
    const variants = [{}, { secrets: ['A'] }, { mounts: ['a'] }, { network: { grid: true } }];
    expect(new Set(variants.map((more) => programOf(JobSpec.parse({ ...command, ...more })).sha256)).size).toBe(4);
  });
});

it('names what a machine lacks for a job', () => {
  const needs = { tenant: 'art', hosts: ['b.a.test:443'], mounts: ['sets'], hasSecrets: true };
  const offer = { hosts: ['*.a.test:*'], folders: [{ name: 'sets', tenants: ['art'] }] };
  expect([
    accessBlock(needs, undefined, true),
    accessBlock(needs, { ...offer, hosts: [] }, true),
    accessBlock({ ...needs, tenant: 'physics' }, offer, true),
    accessBlock(needs, offer, false),
    accessBlock(needs, offer, true),
  ]).toEqual(['access', 'hosts', 'mount', 'secrets', null]);
});
