import { describe, expect, it } from 'vitest';

import { DeviceGate } from '#actors/device/device-gate.ts';
import { withAuthor, withDefaultSystem } from '#actors/job/local-agent-work.ts';
import { demandOf } from '#actors/placement/demand.ts';
import { fleetNode } from '#actors/placement/fleet-node.ts';
import { eligibilityBlock } from '#actors/placement/hard-filters.ts';
import type { LocalAgent } from '#actors/services.ts';
import { buildSpec, delays, platformsOf } from '#actors/services/environments/build-job.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { CROSS_BUILDS, ENVIRONMENT_BUILDS } from '#contract/environments/environment-request.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { LEVEL } from '#contract/level.ts';
import type { DeviceRow } from '#store/rows.ts';

const vitals = { ...UNKNOWN_VITALS, power: 'mains' } as const;
const LINUX: Capabilities = {
  agentVersion: '0',
  level: LEVEL,
  hostname: 'pc',
  os: 'linux',
  arch: 'x64',
  cores: 4,
  memoryBytes: 2 ** 34,
  slots: 4,
  kinds: ['wasm', 'process'],
  gpus: [],
  models: [],
  features: [ENVIRONMENT_BUILDS, CROSS_BUILDS],
};
const MAC: Capabilities = { ...LINUX, os: 'darwin', arch: 'arm64', features: [ENVIRONMENT_BUILDS] };
const request = { conda: ['jq'] };

const command = (fields: object = {}): JobSpec =>
  JobSpec.parse({ version: 1, name: 'job', run: ['true'], shards: { count: 1 }, ...fields });
const ofAdmin = (fields?: object): JobSpec => ({ ...command(fields), byAdmin: true });
const builder = (capabilities: Capabilities | null, state = 'present') =>
  ({ id: 'dev-a', capabilities, state, builder: true }) as DeviceRow;

function gridOf(devices: DeviceRow[], local: Partial<LocalAgent> = {}) {
  const localAgent: LocalAgent = { system: 'darwin', isPrivate: true, hasOwnSandbox: Promise.resolve(false), ...local };
  return { store: { listDevices: () => Promise.resolve(devices) }, localAgent };
}

describe('the sandbox grade own', () => {
  const wasm = JobSpec.parse({ version: 1, name: 'job', kind: 'wasm', module: { sha256: '0'.repeat(64), size: 1 }, shards: { count: 1 } });
  const buildFor = (...jobs: JobSpec[]): JobSpec => buildSpec({ request, platform: 'linux-x64' }, jobs, []);

  it.each<[string, 'admins' | 'tenant', string[][], string, JobSpec, boolean]>([
    ['an admin’s command', 'admins', [], 'default', ofAdmin(), true],
    ['a job of a submitter or an older release', 'admins', [], 'default', command(), false],
    ['that job in a pool of its tenant', 'admins', [['default']], 'default', command(), false],
    ['an admin’s job of another tenant', 'admins', [], 'lab', ofAdmin(), false],
    ['an admin’s build', 'admins', [], 'default', buildFor(ofAdmin(), buildFor(command())), true],
    ['a submitter’s build', 'admins', [], 'default', buildFor(command(), buildFor(ofAdmin())), false],
    ['an image', 'admins', [], 'default', ofAdmin({ environment: { image: 'debian:12' } }), false],
    ['anyone’s WebAssembly', 'admins', [], 'lab', wasm, true],
    ['a command outside pools', 'tenant', [], 'default', ofAdmin(), false],
    ['a command of the only tenant', 'tenant', [['lab'], ['lab'], []], 'lab', command(), true],
    ['a pool of two tenants', 'tenant', [['lab', 'shop']], 'lab', command(), false],
    ['two pools of one tenant each', 'tenant', [['lab'], ['shop']], 'lab', command(), false],
    ['a pool of all tenants', 'tenant', [['*']], 'lab', command(), false],
  ])('placement and the device agree on %s, where it serves %s', (_what, serves, tenants, tenant, spec, runs) => {
    const admitted = new Map(tenants.map((names, n) => [`pool-${n}`, names]));
    const membership = { pools: [...admitted.keys()], rules: { admitted, bound: new Map() } };
    const ownSandbox = { serves, protectsFiles: true };
    const node = fleetNode({
      device: 'dev-a',
      capabilities: { ...LINUX, sandbox: 'weak', ownSandbox },
      vitals,
      membership,
      isBuilder: true,
    });
    const demand = demandOf(spec, tenant);
    expect(eligibilityBlock(node, demand, undefined, 0)).toBe(runs ? null : 'sandbox');
    expect(new DeviceGate({ name: 'a', trusted: true, pools: membership.pools }, membership.rules, ownSandbox).allows(demand.scope)).toBe(
      runs,
    );
  });

  it('an admin’s job does not wait for the build that a submitter has asked for', () => {
    const own = [{ builder: true, capabilities: { ownSandbox: {} } }] as never;
    expect([delays(buildFor(command()), ofAdmin(), own), delays(buildFor(ofAdmin()), command(), own)]).toEqual([true, false]);
    expect(delays(buildFor(command()), ofAdmin(), [])).toBe(false);
    const demanding = buildFor({ ...ofAdmin(), resources: { sandbox: 'strong' } });
    expect([demanding.resources?.sandbox, delays(demanding, ofAdmin(), own)]).toEqual(['limited', true]);
  });

  it('an admin’s open job stays open to its tenant in a grid without that grade', async () => {
    const open = JobSpec.parse({ version: 1, name: 'job', run: ['sh'], open: {} });
    expect(await withAuthor(gridOf([]), open, 'default', true)).toEqual(open);
  });
});

describe('a lone Mac', () => {
  it.each([
    ['before its agent has enrolled', gridOf([]), {}, ['darwin']],
    ['for a plain command', gridOf([builder(MAC)]), {}, ['darwin']],
    ['for a named system', gridOf([builder(MAC)]), { constraints: { os: 'linux' } }, ['linux']],
    ['for a pool', gridOf([builder(MAC)]), { constraints: { pools: ['lab'] } }, undefined],
    ['for an image', gridOf([builder(MAC)]), { environment: { image: 'debian:12' } }, undefined],
    ['beyond loopback', gridOf([builder(MAC)], { isPrivate: false }), {}, undefined],
    ['after another device was revoked', gridOf([builder(MAC), builder(MAC, 'revoked')]), {}, undefined],
  ])('has the right default system %s', async (_when, grid, fields, systems) => {
    expect((await withDefaultSystem(grid, command(fields))).constraints?.os).toEqual(systems);
  });

  it.each(['macos', 'any'])('builds its own environment for the system %s, until there is a Linux builder', (os) => {
    const spec = command({ environment: request, constraints: { os } });
    expect(platformsOf(request, { spec, tenant: 'default' }, [builder(MAC)])).toEqual(['darwin-arm64']);
    function buildersAmong(...all: Capabilities[]): Capabilities[] {
      const demand = demandOf(
        buildSpec(
          { request, platform: 'darwin-arm64' },
          [spec],
          all.map((one) => builder(one)),
        ),
      );
      return all.filter(
        (capabilities) => !eligibilityBlock(fleetNode({ device: 'a', capabilities, vitals, isBuilder: true }), demand, undefined, 0),
      );
    }
    expect([buildersAmong(MAC), buildersAmong(MAC, LINUX)]).toEqual([[MAC], [LINUX]]);
  });
});
