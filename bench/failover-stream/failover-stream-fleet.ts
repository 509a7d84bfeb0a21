import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { startGrid, type AgentProcess, type Grid } from '#tests/support/grid.ts';
import { startProxy, type Proxy } from '#tests/support/proxy.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** The machines of `bench -- failover-stream`, and their faults. */

export const MODEL = 'babbler';
export const CONTEXT = 2_048;
/** The template has the marks of Qwen3-Coder, so calls are written in tags and reach the client as JSON. */
const TEMPLATE =
  "{% for tool in tools %}{{ tool.function.name + ' ' + tool.function.description }}: <tool_call><function=NAME><parameter=KEY>\n{% endfor %}" +
  "{% for message in messages %}{{ '<|im_start|>' + message.role + '\\n' + message.content + '<|im_end|>\\n' }}{% endfor %}" +
  "{% if add_generation_prompt %}{{ '<|im_start|>assistant\\n' }}{% endif %}";
const READY_MS = 60_000;
export const FAULTS = ['host killed', 'agent killed', 'line cut', 'drained', 'on battery'] as const;
/** `line dead` drops all traffic silently. Unlike the other faults, it is detected only by a timeout. */
export type Fault = (typeof FAULTS)[number] | 'line dead';

interface Machine {
  readonly name: string;
  readonly proxy: Proxy;
  readonly root: string;
  agent: AgentProcess;
}

export interface Fleet {
  readonly grid: Grid;
  /** The model file that all machines serve. */
  readonly model: string;
  /** Injects the fault into a device. Returns a function that repairs it, and resolves when the device serves again. */
  strike(device: string, fault: Fault): Promise<() => Promise<void>>;
  end(): Promise<void>;
}

/** Makes a device load a model that it offers, and waits until that is ready. */
export async function untilLoaded(grid: Grid, device: string, model: string): Promise<void> {
  await untilPresent(grid, [device]);
  await waitUntil(
    `${device} has the model ready`,
    async () => {
      const { models } = await grid.client.device(device);
      const state = models.find(({ name }) => name === model)?.state;
      if (state === 'ready') return true;
      if (state !== 'loading') await grid.client.post(`/api/models/${model}/load`, { device }).catch(() => undefined);
      return false;
    },
    READY_MS,
  );
}

/** Starts a coordinator that audits every completion, and machines with the model loaded, each with its own proxy and fake battery. */
export async function startFleet(names: readonly string[]): Promise<Fleet> {
  const grid = await startGrid({ logLevel: 'info', environment: { CORPGRID_AUDIT_SHARE: '1' } });
  const machines: Machine[] = [];
  const file = path.join(grid.folder, `${MODEL}.gguf`);
  writeTinyLlama(file, { contextLength: CONTEXT, template: TEMPLATE });

  async function startAgent(name: string, proxy: Proxy, root: string): Promise<AgentProcess> {
    return grid.startAgent(name, { slots: 0, models: [file], contextSize: CONTEXT, sequences: 4, url: proxy.url, systemRoot: root });
  }

  function sessionsOf(device: string): number {
    return grid.coordinator
      .output()
      .split('\n')
      .filter((line) => line.includes(device) && line.includes('session opened')).length;
  }

  async function power(root: string, source: 'mains' | 'battery'): Promise<void> {
    const supply = path.join(root, 'sys', 'class', 'power_supply', 'AC');
    await mkdir(supply, { recursive: true });
    await writeFile(path.join(supply, 'type'), 'Mains\n');
    await writeFile(path.join(supply, 'online'), source === 'mains' ? '1\n' : '0\n');
    const battery = path.join(root, 'sys', 'class', 'power_supply', 'BAT0');
    await mkdir(battery, { recursive: true });
    await writeFile(path.join(battery, 'type'), 'Battery\n');
    await writeFile(path.join(battery, 'status'), source === 'mains' ? 'Full\n' : 'Discharging\n');
  }

  // Start the agents concurrently, because most of a start is spent loading code and the model.
  const starts = names.map(async (name) => {
    const root = path.join(grid.folder, `${name}-system`);
    await power(root, 'mains');
    const proxy = await startProxy(grid.url);
    const agent = await startAgent(name, proxy, root);
    machines.push({ name, root, proxy, agent });
    await untilLoaded(grid, agent.device, MODEL);
  });
  await Promise.all(starts);
  // A greedy stream of this model repeats itself, and with drafts it would end before its fault.
  await grid.client.put(`/api/models/${MODEL}/settings`, { drafts: false });

  async function strike(device: string, fault: Fault): Promise<() => Promise<void>> {
    const machine = machines.find(({ agent }) => agent.device === device);
    if (machine === undefined) throw new Error(`there is no device ${device}`);
    const { agent, proxy, root, name } = machine;
    const back = (): Promise<void> => untilLoaded(grid, agent.device, MODEL);
    switch (fault) {
      case 'host killed':
        for (const pid of await hostsOf(agent.pid)) process.kill(pid, 'SIGKILL');
        return back;
      case 'agent killed':
        await agent.kill();
        return async () => {
          const before = sessionsOf(device);
          machine.agent = await startAgent(name, proxy, root);
          // Until then, the grid reports the state of the killed agent.
          await waitUntil(`${device} has a new session`, () => sessionsOf(device) > before, READY_MS);
          await back();
        };
      case 'line cut':
      case 'line dead':
        if (fault === 'line cut') proxy.cut();
        else proxy.swallow();
        return async () => {
          proxy.repair();
          await back();
        };
      case 'drained':
        await grid.client.deviceAction(device, 'drain');
        return async () => {
          await grid.client.deviceAction(device, 'undrain');
          await back();
        };
      case 'on battery':
        await power(root, 'battery');
        return async () => {
          await power(root, 'mains');
          await back();
        };
    }
  }

  return {
    grid,
    model: file,
    strike,
    async end() {
      await grid.end();
      for (const { proxy } of machines) await proxy.close();
    },
  };
}

/** The inference host processes of an agent. */
async function hostsOf(agent: number): Promise<number[]> {
  const found: number[] = [];
  for (const entry of await readdir('/proc')) {
    if (!/^\d+$/.test(entry)) continue;
    const [stat, command] = await Promise.all([
      readFile(`/proc/${entry}/stat`, 'utf8').catch(() => ''),
      readFile(`/proc/${entry}/cmdline`, 'utf8').catch(() => ''),
    ]);
    const parent = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
    if (parent === agent && command.includes('inference-host.main')) found.push(Number(entry));
  }
  return found;
}
