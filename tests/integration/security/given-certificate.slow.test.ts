import { copyFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { writeCredentials } from '#sdk/client/credentials.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { createMachine, createToken } from '#tests/support/test-machine.ts';

it('a grid changes to a company’s certificate, which commands and a joined machine check against its authority', async () => {
  const { caFile, certFile, keyFile, pin } = await writeCompanyCertificate(await temporaryFolder('certificate'));
  const more = ['--tls', 'auto'];
  const grid = await startTestGrid({ more });
  const machine = createMachine();
  onTestFinished(() => machine.end());
  async function runAgent(line: string) {
    const agent = machine.start(`${line} --no-service --while-in-use`);
    await Promise.race([agent.ended, expect.poll(() => agent.output(), { timeout: 120_000 }).toMatch(/ runs; |corpgrid: /)]);
    expect(agent.output()).toContain(' runs; ');
    return agent;
  }
  await (await runAgent((await createToken(grid)).join)).stop();

  await grid.coordinator.stop();
  more.splice(0, Infinity, '--tls-cert', certFile, '--tls-key', keyFile);
  await grid.restartCoordinator();
  expect(grid.coordinator.output()).toContain(pin);
  const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const trusting = { ...env, NODE_EXTRA_CA_CERTS: caFile };
  expect(await runCorpgrid(['jobs'], env)).toMatchObject({ code: 3, stderr: expect.stringContaining('NODE_EXTRA_CA_CERTS') });
  expect(await runCorpgrid(['jobs', '--pin', pin], env)).toMatchObject({ code: 0 });
  expect(await runCorpgrid(['jobs'], { ...env, SSL_CERT_FILE: caFile })).toMatchObject({ code: 0 });
  const { join } = JSON.parse((await runCorpgrid(['tokens', 'create', '--json'], trusting)).stdout) as { join: string };
  expect(join).not.toContain('--pin');
  // The pin that `up` stores for its operator would not survive a renewal.
  const credentials = path.join(grid.folder, 'operator.json');
  writeCredentials(credentials, [{ urls: [grid.url], key: grid.adminKey, gridKey: grid.gridKey, dataFolder: grid.folder, pin }]);
  const asOperator = await runCorpgrid(['tokens', 'create', '--json'], { CORPGRID_CREDENTIALS: credentials });
  expect(JSON.parse(asOperator.stdout)).toMatchObject({ pin: null });
  expect(JSON.parse((await runCorpgrid(['tokens', 'create', '--json', '--pin', pin], env)).stdout)).toMatchObject({ pin: null });
  expect(await machine.run(`${join} --no-service`)).toMatchObject({ code: 60, output: expect.stringContaining('certificate') });

  // This variable replaces the system's authorities, for curl and for the agent.
  copyFileSync(caFile, path.join(machine.home, 'ca.pem'));
  await runAgent(`env SSL_CERT_FILE="$HOME/ca.pem" ${join}`);
  expect(await runCorpgrid(['run', '--no-workdir', '--', 'echo', 'hello'], trusting)).toMatchObject({ code: 0, stdout: 'hello\n' });
  expect(JSON.parse((await runCorpgrid(['devices', '--json'], trusting)).stdout)).toHaveLength(1);
});
