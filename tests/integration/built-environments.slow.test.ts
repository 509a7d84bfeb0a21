import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { shellImageFiles, submitCommand, untilDone, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { packFiles } from '#tests/support/environments.ts';
import { type AgentProcess, type AgentStart, type Grid, startGrid } from '#tests/support/grid.ts';

/** Environments that no builder made, from their upload through placement and the agent's cache to the receipt. */

let grid: Grid;
beforeAll(async () => void (grid = await startGrid()));
afterAll(() => endWithoutLeak(grid));

async function join(name: string, options?: AgentStart): Promise<AgentProcess> {
  const agent = await grid.startAgent(name, options);
  await untilPresent(grid, [agent.device]);
  return agent;
}

/** An environment whose program `greet` prints the text and a variable of the environment. */
async function greeting(text: string): Promise<BuiltEnvironment> {
  const files = { 'bin/greet': '#!/bin/sh\necho "$(cat /corpgrid/env/text)" $WHOM\n', text };
  return uploadEnvironment(grid.client, await packFiles(grid.folder, files, { variables: { WHOM: 'world' } }));
}

async function resultOf(job: JobSummary): Promise<{ output: string; device: string | null | undefined }> {
  await untilDone(grid.client, job);
  const [report] = await grid.client.shardReports(job.id, 0);
  return { output: await (await grid.client.output(job.id, 0)).text(), device: report?.deviceName };
}

const greet = (builtEnvironment: BuiltEnvironment): Promise<JobSummary> => submitCommand(grid.client, ['greet'], { builtEnvironment });

describe('on two machines', () => {
  const agents = new Map<string, AgentProcess>();
  beforeAll(async () => {
    for (const name of ['one', 'two']) agents.set(name, await join(name));
  });
  afterAll(() => Promise.all(Array.from(agents.values(), (agent) => agent.stop())));

  it('runs a job in its environment, and the receipt and `verify` name it', async () => {
    const builtEnvironment = await greeting('hello');
    const job = await submitCommand(grid.client, ['greet'], { builtEnvironment, quorum: 2 });
    expect((await resultOf(job)).output).toBe('hello world\n');
    expect((await grid.client.receipt(job.id, 0)).manifest.environment).toBe(builtEnvironment.id);
    const out = path.join(grid.folder, 'results');
    expect(await grid.corpgrid('results', job.id, '--out', out)).toMatchObject({ code: 0 });
    expect(await grid.corpgrid('verify', out, '--grid-key', grid.gridKey)).toMatchObject({
      code: 0,
      stdout: expect.stringContaining(`environment: ${builtEnvironment.id}\n`) as string,
    });
  });

  it('refuses the archive to another tenant, and an id that is not the archive’s', async () => {
    const builtEnvironment = await greeting('private');
    const { key } = (await grid.client.post('/api/keys', { name: 'other', tenant: 'other' })) as { key: string };
    await expect(submitCommand(createGridClient({ url: grid.url, key }), ['greet'], { builtEnvironment })).rejects.toMatchObject({
      code: 'OBJECT_MISSING',
      path: 'builtEnvironment.archive',
    });
    await expect(greet({ ...builtEnvironment, id: 'a'.repeat(64) })).rejects.toMatchObject({
      code: 'BAD_SPEC',
      path: 'builtEnvironment.id',
    });
  });

  it('places each job on the machine that has its environment, also after the agent restarts', async () => {
    const environments = new Map<string, BuiltEnvironment>();
    for (const [name, agent] of agents) {
      const others = [...agents.values()].filter((other) => other !== agent).map(({ device }) => device);
      const builtEnvironment = await greeting(name);
      await untilDone(
        grid.client,
        await submitCommand(grid.client, ['greet'], { builtEnvironment, constraints: { excludeDevices: others } }),
      );
      environments.set(name, builtEnvironment);
      // The handshake reports the cache, so the test need not wait for a heartbeat.
      await agent.stop();
      agents.set(name, await join(name));
    }
    for (const [name, environment] of [...environments, ...[...environments].reverse(), ...environments]) {
      expect(await resultOf(await greet(environment))).toEqual({ output: `${name} world\n`, device: name });
    }
  });
});

it('keeps a job waiting until an agent can mount its environment', async () => {
  const image = await uploadEnvironment(grid.client, await packFiles(grid.folder, shellImageFiles(), { layout: 'root' }), 'root');
  const reasonsOf = async ({ id }: JobSummary): Promise<string[]> => (await grid.client.why(id)).reasons.map(({ reason }) => reason);

  const inPrefix = await greet(await greeting('new'));
  const inImage = await submitCommand(grid.client, ['/bin/sh', '-c', 'echo /bin/*'], { builtEnvironment: image });

  await join('without-images', { own: true });
  expect(await resultOf(inPrefix)).toEqual({ output: 'new world\n', device: 'without-images' });
  expect(await reasonsOf(inImage), 'an image needs the full sandbox').toContain('sandbox');

  await join('current');
  expect(await resultOf(inImage)).toEqual({ output: '/bin/sh\n', device: 'current' });
});
