import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { beforeAll, expect, it } from 'vitest';

import type { JobSummary, ShardDetail } from '#contract/api/live.ts';
import type { AgentProcess } from '#tests/support/grid.ts';
import { simulatedDesk } from '#tests/support/laptop.ts';
import { startWebhook } from '#tests/support/notice-receivers.ts';
import { childrenOf, commandLineOf } from '#tests/support/process-list.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { connect } from '#sdk/index.ts';

import { describeRealGridUi } from './real-grid-ui.ts';

/** It works until the test calls `finish`. */
const WORK = 'sleep 600; echo finished';
const PATIENT = { timeout: 60_000, interval: 200 };

const descendants = (pid: number): number[] => childrenOf(pid).flatMap((child) => [child, ...descendants(child)]);
const programs = ({ pid }: AgentProcess): number[] => descendants(pid).filter((id) => commandLineOf(id).startsWith('sleep 600'));
const runs = (agent: AgentProcess, count: number) => expect.poll(() => programs(agent), PATIENT).toHaveLength(count);
const finish = (agent: AgentProcess): void => programs(agent).forEach((pid) => process.kill(pid, 'SIGKILL'));

describeRealGridUi('long work on a desk', (ui) => {
  let desk: AgentProcess;
  const file = (name: string): string => path.join(ui.grid.folder, name);
  let user: (is: 'present' | 'away') => Promise<void>;
  const cli = async (...args: string[]): Promise<string> => (await ui.grid.corpgrid(...args)).stdout;
  const run = (flags: string, script = WORK) => ui.grid.corpgrid('run', '--no-workdir', ...flags.split(' '), '--', 'sh', '-c', script);
  const newest = async (): Promise<JobSummary> => ui.grid.client.job((await ui.grid.client.jobs())[0]?.id ?? '');
  const shows = (summary: object) => expect.poll(newest, PATIENT).toMatchObject(summary);

  beforeAll(async () => {
    const machine = await simulatedDesk(ui.grid.folder);
    user = machine.user;
    desk = await ui.grid.startAgent('desk', { slots: 2, ...machine.options });
  });

  it('adopts the attempt of a machine that was silent twice, and loses nothing', async () => {
    const ended = run('--max-parallel 1');
    await runs(desk, 1);
    for (let silences = 0; silences < 2; silences++) {
      desk.freeze();
      await shows({ interruptions: { requeued: 1 } }).finally(() => desk.thaw());
      await waitUntil('it is adopted', async () => !(await newest()).interruptions?.requeued);
    }
    expect(programs(desk)).toHaveLength(1);
    finish(desk);
    expect(await ended).toMatchObject({ code: 0, stdout: 'finished\n', stderr: expect.stringContaining('each ran once') });
  });

  it('tells the caller of a function of a restart', async () => {
    await writeFile(file('work.mjs'), `import { execSync } from 'node:child_process';\nexport default () => void execSync('${WORK}');`);
    let printed = '';
    const grid = await connect({ url: ui.grid.url, key: ui.grid.adminKey });
    const output = (_stream: string, text: string): void => void (printed += text);
    const workers = await grid.workers({ module: 'work.mjs', cwd: ui.grid.folder, environment: false, copies: false, output });
    const called = workers.run(0);
    await Promise.race([runs(desk, 1), called]);
    const [[first], { id }] = [programs(desk), await newest()];
    await cli('retry', id, '--shard', '0');
    await shows({ interruptions: { restarts: 1 } });
    await waitUntil('it runs again', () => programs(desk).some((pid) => pid !== first));
    finish(desk);
    await called;
    await workers.close();
    expect(printed).toMatch(/corpgrid: 1 restart, [\d.]+m?s of work lost/);
    expect(await cli('jobs', id)).toContain('no spare copies');
  });

  it('shows a restart, a suspension, a copy and the lost time, also after a restart of the coordinator', async () => {
    const { host, received } = await startWebhook();
    await cli('tenants', 'set', 'default', '--allow-host', host);
    const ended = run(`--name render --notify http://${host}/`);
    await runs(desk, 1);
    const { id } = await newest();
    const page = await ui.open(`/jobs/${id}?tab=timeline`);
    await cli('retry', id, '--shard', '0');
    await shows({ interruptions: { restarts: 1 } });
    await user('present');
    await shows({ state: 'running', interruptions: { suspended: 1 }, progress: { secondsLeft: null, noEstimate: 'suspended' } });
    const suspendedBy = Date.now();
    expect(await cli('jobs')).toMatch(/render +suspended /);
    expect(await cli('jobs', id)).toContain('suspended: 0 of 1 shards done');
    expect(await cli('jobs', id, '--why')).toMatch(/1 restart.*1 shard is suspended/s);
    expect(await cli('devices')).toContain('0 (1 suspended)');
    await page.getByText('1 shard is suspended').waitFor();
    await page.getByText('shard 0, suspended').waitFor();
    const server = await ui.grid.startAgent('server');
    await runs(server, 1);
    expect(await ui.grid.client.shardReports(id, 0, 1)).toMatchObject([{ deviceName: 'server', copy: true }]);
    await page.getByText(/1 copy, 1 restart/).waitFor();
    await page.getByText(/^running \(copy\) ·/).waitFor();
    await page.getByText('shard 0, running (copy)').waitFor({ state: 'attached' });
    await page.close();
    await ui.grid.coordinator.stop();
    await ui.grid.restartCoordinator();
    await shows({ interruptions: { copies: 1, restarts: 1 } });
    finish(server);
    const { code, stderr } = await ended;
    expect([code, stderr]).toEqual([
      0,
      expect.stringMatching(/done: 1 of 1 shards\n.*in total, 1 copy, 1 restart, [\d.]+m?s of work lost/),
    ]);
    await expect.poll(() => received[0]?.body, PATIENT).toContain('1 copy, 1 restart');
    const { interruptions, submittedAt } = await newest();
    expect(interruptions?.lostSeconds).toBeLessThanOrEqual(Math.ceil((suspendedBy - submittedAt) / 1_000));
    await runs(desk, 0);
    await user('away');
  });

  it('copies an overdue shard, counts the slower attempt as lost, and lets `--copies off` reuse the results', async () => {
    const script = `if [ {index} = 0 ]; then ${WORK}; fi`;
    const ended = run('--array 0-3 --cache', script);
    await shows({ shards: 4, interruptions: { copies: 1 } });
    const { attempts } = (await ui.grid.client.get(`/api/jobs/${(await newest()).id}/shards/0`)) as ShardDetail;
    const second = ui.grid.agents.find(({ device }) => device === attempts[1]?.device) as AgentProcess;
    await runs(second, 1);
    finish(second);
    const { stderr } = await ended;
    expect(stderr).toMatch(
      /no estimate while a shard is overdue.*done: 4 of 4 shards\n {2}took [^\n]+\n {2}1 copy, [\d.]+m?s of work lost/s,
    );
    expect((await run('--array 0-3 --cache --copies off', script)).stderr).toContain('4 results reused');
    expect(await cli('jobs', (await newest()).id)).toContain('no spare copies');
    expect(await run('--copies 2')).toMatchObject({ code: 2, stderr: expect.stringContaining('give on or off') });
  });
});
