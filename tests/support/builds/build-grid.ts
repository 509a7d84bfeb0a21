import { cpSync, globSync, mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { expect } from 'vitest';

import type { BuildTool } from '#agent/builds/build-tools.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { installProgram } from '#runtime/programs/programs.js';
import { connect } from '#sdk/connect.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type TreeFiles, writeTree } from '#tests/support/environments.ts';
import { startGrid } from '#tests/support/grid.ts';
import { type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { createMachine, createToken, untilJoined } from '#tests/support/test-machine.ts';

/** How this machine reaches conda-forge. */
const INHERITED = /^((https?|no)_proxy|CONDA_CHANNEL_ALIAS)$/i;

export interface BuildGridOptions {
  /** The tools that the builder has already. They are installed once, in this checkout. */
  readonly tools?: readonly BuildTool[];
  /** The builder may use the grade `own`. */
  readonly own?: boolean;
  /** The variables of the builder's agent. */
  readonly env?: Readonly<Record<string, string>>;
}

export type BuildGrid = Awaited<ReturnType<typeof startBuildGrid>>;

export function installedTool(tool: BuildTool): string {
  return installProgram(tool) ?? expect.unreachable(`${tool} could not be installed`);
}

/** A grid whose only device is a builder: an ordinary user with an empty home folder, who has run the join line. */
export async function startBuildGrid({ tools = [], env = {}, own = false }: BuildGridOptions = {}) {
  const [grid, machine] = [await startGrid(), createMachine()];
  async function end(): Promise<void> {
    try {
      await machine.end();
    } finally {
      await endWithoutLeak(grid);
    }
  }
  const project = path.join(grid.folder, 'project');
  const inherited = Object.entries(process.env).filter(([name]) => INHERITED.test(name));
  const variables = ['env', ...[...inherited, ...Object.entries(env)].map(([name, value]) => `'${name}=${value}'`)].join(' ');
  const onBuilder = (args: string): string => `${variables} .local/bin/corpgrid ${args}`;
  const corpgrid = (...args: string[]): Promise<Ended> =>
    runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, project);
  const findOnBuilder = (pattern: string): string[] =>
    globSync(pattern, { cwd: machine.folder }).map((name) => path.join(machine.folder, name));

  /** Returns the standard output of a command that must succeed. */
  async function output(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await corpgrid(...args);
    expect(code, stderr).toBe(0);
    return stdout;
  }

  try {
    mkdirSync(project);
    if (own) await grid.client.post('/api/pools', { name: 'own', tenants: ['default'] });
    const { join } = await createToken(grid, '--trusted', ...(own ? ['--pool', 'own'] : []));
    let agent = machine.start(`${variables} ${join} --no-service --name builder --dedicated --slots 2${own ? ' --sandbox own' : ''}`);
    const { id: device } = await untilJoined(grid, 'builder', agent);
    for (const folder of tools.map(installedTool))
      cpSync(folder, path.join(machine.folder, 'cache', path.basename(folder)), { recursive: true, verbatimSymlinks: true });
    await grid.client.put(`/api/builders/${device}`, {});
    return {
      grid,
      machine,
      device,
      /** The folder in which `corpgrid` runs. */
      project,
      sdk: await connect({ url: grid.url, key: grid.adminKey }),
      corpgrid,
      output,
      end,
      findOnBuilder,
      write: (files: TreeFiles): void => writeTree(project, files),
      /** The outputs that `corpgrid results` downloads. */
      async results(job: string): Promise<string[]> {
        await output('results', job, '--out', 'results');
        const names = globSync('results/*', { cwd: project }).filter((name) => !name.endsWith('.json'));
        return names.sort().map((name) => readFileSync(path.join(project, name), 'utf8'));
      },
      doctor: async (): Promise<string> => (await machine.run(onBuilder('doctor'))).output,
      buildJobs: async (): Promise<JobSummary[]> => (await grid.client.jobs(1_000)).filter(({ name }) => name.startsWith('build ')),
      lastBuildLog: async (): Promise<string> => output('logs', (await grid.client.environments())[0]?.build ?? '', '--stderr'),
      /** Runs a job whose build must fail and leave nothing behind. Returns the job's reason, which the command has also printed. */
      async failedBuild(...flags: string[]): Promise<string> {
        const before = await grid.client.environments();
        const { code, stdout, stderr } = await corpgrid('run', '--json', '--no-workdir', ...flags, '--', 'true');
        expect(code, stderr).toBe(1);
        expect(await grid.client.environments()).toEqual(before);
        await expect.poll(() => findOnBuilder('state/work/build-*')).toEqual([]);
        const reason = (JSON.parse(stdout) as JobSummary).reasons[0]?.reason ?? '';
        expect(stderr).toContain(reason);
        return reason;
      },
      async endAgent(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
        process.kill(agent.pid, signal);
        await agent.ended;
      },
      async startAgent(options = ''): Promise<void> {
        const started = (agent = machine.start(onBuilder(`agent ${options}`)));
        await expect.poll(() => started.output(), { timeout: 120_000 }).toContain(' runs; ');
        await untilPresent(grid, [device]);
      },
    };
  } catch (error) {
    await end();
    throw error;
  }
}
