import { execFileSync } from 'node:child_process';
import { cpSync, realpathSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { ownNodeFiles } from '#gateway/join/own-node.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { createKey, createMachine, createToken, untilJoined } from '#tests/support/test-machine.ts';

const POWERSHELL = execFileSync('sh', ['-c', 'command -v "${CORPGRID_POWERSHELL:-pwsh}"'], { encoding: 'utf8' }).trim();

// On Linux: the branch that downloads Node for Windows does not run.
it('the lines for PowerShell install the CLI and join a machine that has Node, and refuse a wrong hash, certificate or token', async () => {
  const grid = await startTestGrid({ environment: { CORPGRID_TLS: 'auto' } });
  const machine = createMachine();
  onTestFinished(() => machine.end());
  // PowerShell keeps its own caches out of the home folder.
  const tools = path.join(machine.home, '..', 'tools');
  const variables = 'POWERSHELL_TELEMETRY_OPTOUT=1 POWERSHELL_UPDATECHECK=Off DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1';
  // The other user may not reach the Node of this process.
  for (const [name, file] of ownNodeFiles() ?? [['bin/node', process.execPath]]) cpSync(realpathSync(file), path.join(tools, 'own', name));
  machine.provide('node', `exec '${tools}/own/bin/node' "$@"`);
  function inPowerShell(line: string): string {
    writeFileSync(path.join(tools, 'line.ps1'), `$ErrorView = 'NormalView'\n${line}\n`);
    return `env ${variables} XDG_CACHE_HOME='${tools}' XDG_CONFIG_HOME='${tools}' '${POWERSHELL}' -NoProfile -File '${tools}/line.ps1'`;
  }
  const { joinPowerShell, token } = await createToken(grid);
  const line = `${joinPowerShell} --no-service --name windows --slots 1 --jobs wasm,process`;

  for (const [wrong, reason] of [
    [line.replace(/-ne '[0-9a-f]{64}'/, `-ne '${'0'.repeat(64)}'`), /script does not match its hash/],
    [line.replaceAll(grid.pin ?? '', `sha256//${'A'.repeat(43)}=`), /does not match pinned public key/],
    [line.replace(token, 'cgt_unknown'), /token is unknown/],
  ] as const) {
    expect(await machine.run(inPowerShell(wrong))).toMatchObject({ code: 1, output: expect.stringMatching(reason) });
    expect(machine.files().filter((file) => file.includes('corpgrid'))).toEqual([]);
  }

  const { loginPowerShell } = await createKey(grid, 'ann');
  expect((await machine.run(inPowerShell(loginPowerShell.replace(/cgl_\w+/, 'cgl_unknown')))).output).toContain('already used');
  expect(await machine.run(inPowerShell(loginPowerShell))).toMatchObject({ code: 0, output: expect.stringContaining('as ann (submitter') });

  const agent = machine.start(inPowerShell(line));
  const device = await untilJoined(grid, 'windows', agent);
  expect(device).toMatchObject({ slots: 1, kinds: expect.arrayContaining(['wasm', 'process']) });
  expect(machine.files().filter((file) => file.startsWith('.corpgrid-join') || file.includes('machine/node'))).toEqual([]);
  // PowerShell passes no signal on to its child.
  await grid.client.deviceAction(device.id, 'revoke');
  expect((await agent.ended).output).toContain('the grid refuses this machine');
});
