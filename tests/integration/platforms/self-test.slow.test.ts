import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import { findMachineSandbox } from '#bin/doctor/agent.ts';
import type { Finding } from '#bin/doctor/finding.ts';
import { runTrialSuspension } from '#bin/doctor/trial-jobs.ts';
import { realHost } from '#runtime/host.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { unpackRelease } from '#agent/machine/stage-release.ts';
import { writeStartFile } from '#bin/machine/launchers.ts';
import { verifyPackage } from '#runtime/release/open-package.ts';
import { packAgent } from '#runtime/release/pack-agent.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function selfTest(entry: string): Promise<Record<string, string>> {
  const scratch = await temporaryFolder('self-test');
  const report = path.join(await temporaryFolder('report'), 'report.json');
  const args = [entry, 'doctor', '--self-test', '--json', '--report', report];
  const env = { ...process.env, TMPDIR: scratch };
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env });
  expect([status, readdirSync(scratch)], stdout + stderr).toEqual([0, []]);
  const { findings } = JSON.parse(stdout) as { findings: Finding[] };
  expect(JSON.parse(readFileSync(report, 'utf8'))).toMatchObject({
    findings: findings.map(({ check, state }) => ({ check, state })),
    machine: { system: expect.any(String) },
  });
  return Object.fromEntries(findings.map(({ check, state, detail }) => [check, `${state}: ${detail}`]));
}

const WORK = {
  system: expect.stringMatching(/^ok: CorpGrid .*Node v/),
  koffi: expect.stringMatching(/^ok: /),
  sandbox: expect.not.stringContaining('weak'),
  'WASM job': expect.stringMatching(/^ok: ran in/),
  command: expect.stringMatching(/^ok: ran in/),
  suspension: expect.stringMatching(/^ok: a command stopped/),
  sensors: expect.stringMatching(/^ok: free memory/),
  power: expect.any(String),
  'idle detection': expect.any(String),
};

it('`doctor --self-test` runs a module, a command and a model, and leaves no file', async () => {
  const findings = await selfTest(path.join(ROOT, 'bin/corpgrid.ts'));
  expect(findings).toMatchObject({ ...WORK, 'model on CPU': 'ok: a tiny model gave the expected 16 tokens' });
});

it('a joined machine has the self-test too, and installs no engine for it', async () => {
  const [key, folder] = [generateKeyPair(), await temporaryFolder('machine')];
  const verified = verifyPackage(await packAgent({ key, version: '1.0.0', createdAt: 0 }), key.publicKey);
  await writeStartFile(folder);
  await mkdir(path.join(folder, 'releases'));
  const { entry } = await unpackRelease(folder, verified, { sync: false });
  expect(await selfTest(path.join(folder, entry))).toMatchObject({ ...WORK, model: 'warn: not run: no engine is installed' });
});

it('the self-test notices a sandbox that does not suspend', async () => {
  const { sandbox: real } = await findMachineSandbox();
  const sandbox: Sandbox = { ...real, openTree: async (options) => Object.assign(await real.openTree(options), { freeze() {} }) };
  const context = { host: realHost(), sandbox, gpus: null, trialFolder: await temporaryFolder('trial') };
  await expect(runTrialSuspension(context)).rejects.toThrow('continued to run');
});
