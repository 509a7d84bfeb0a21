import type { BulkWork } from '#agent/bulk/bulk-work.ts';
import { ENGINE_RULE } from '#agent/bulk/speed-rules.ts';
import type { Caches } from '#agent/bundle/caches.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MIB } from '#contract/primitives.ts';
import { messageOf } from '#runtime/errors.ts';
import { pause } from '#runtime/net/resumable.ts';
import type { Log } from '#runtime/observe/log.ts';
import { IS_CLONE } from '#runtime/programs/locations.js';

import { type EngineName, ENGINES, installCommand, isEngineInstalled } from './engines.ts';

/** The most disk space that each engine takes. `cpu`, `libstdcxx` and `webgpu` count as parts of the agent. */
const DISK_MIB: Readonly<Partial<Record<EngineName, number>>> = {
  cuda: 560,
  vulkan: 100,
  onnx: 250,
  'cuda-12': 550,
  'cuda-13': 540,
  'llama-server': 130,
  'llama-server-new': 130,
  'llama-server-mkl': 610,
};
const bytesOf = (engine: EngineName): number => (DISK_MIB[engine] ?? 0) * MIB;
const POLL_MS = 500;
/** A failed installation is not repeated for this long. Otherwise each load of a model would wait for the same failure. */
const RETRY_MS = 300_000;
/** Each load retries the installation of these engines, because it cannot succeed without them. */
const WITHOUT_FALLBACK: readonly EngineName[] = ['cpu', 'libstdcxx', 'onnx'];

interface InstallsArgs {
  readonly bulk: BulkWork;
  readonly caches: Pick<Caches, 'admit' | 'engineBytes'>;
  /** The agent's state folder, which names the coordinator that is asked for the packages. */
  readonly stateFolder: string | undefined;
  readonly log: Log;
}

interface Install {
  readonly what: string;
  readonly abort: AbortController;
  receivedBytes: number;
  done?: Promise<void>;
  end?: { readonly at: number; readonly error: unknown };
}

/** Says that an installation waits for the machine's user. */
export const WHEN_IDLE = 'is installed when the machine is idle';

/** A load of a model that waits for an engine to be installed. */
export interface Waiter {
  readonly signal: AbortSignal;
  readonly onProgress?: (text: string) => void;
}

/** The engine installations of a running agent. Concurrent loads share an installation, which continues if they are cancelled. */
export class EngineInstalls {
  readonly #args: InstallsArgs;
  readonly #installs = new Map<EngineName, Install>();

  constructor(args: InstallsArgs) {
    this.#args = args;
    // Agents that run from a Git clone share its engines, so these do not count as one agent's disk use.
    if (!IS_CLONE) for (const engine of ENGINES.filter(isEngineInstalled)) args.caches.engineBytes += bytesOf(engine);
  }

  /**
   * Resolves when the engine is installed, also by another process.
   *
   * @param isOptional rejects while the installation waits for the machine's user
   */
  async need(engine: EngineName, { signal, onProgress }: Waiter, isOptional = false): Promise<void> {
    const { bulk } = this.#args;
    const { end } = this.#installs.get(engine) ?? {};
    if (end && (WITHOUT_FALLBACK.includes(engine) || bulk.host.clock.now() - end.at > RETRY_MS)) this.#installs.delete(engine);
    while (!isEngineInstalled(engine)) {
      const install = this.#installs.get(engine) ?? this.#start(engine);
      if (install.end) throw install.end.error;
      const waits = bulk.describe().some(({ what, speed }) => what === install.what && speed === 'waiting');
      const wait = `${install.what} ${WHEN_IDLE}, or with \`${installCommand(engine)}\``;
      if (waits && isOptional) throw new Error(wait);
      const received = install.receivedBytes === 0 ? '' : `: ${sizeText(install.receivedBytes)} received`;
      onProgress?.(waits ? wait : `installing ${install.what}${received}`);
      await pause({ signal, after: (ms, run) => bulk.host.scheduler.after(ms, run) }, POLL_MS);
    }
    this.#installs.get(engine)?.abort.abort();
  }

  async close(): Promise<void> {
    for (const { abort } of this.#installs.values()) abort.abort();
    for (const { done } of this.#installs.values()) await done;
  }

  #start(engine: EngineName): Install {
    const { bulk, log } = this.#args;
    const install: Install = { what: `the ${engine} engine`, abort: new AbortController(), receivedBytes: 0 };
    this.#installs.set(engine, install);
    install.done = this.#run(engine, install).then(
      () => void this.#installs.delete(engine),
      (error: unknown) => {
        install.end = { at: bulk.host.clock.now(), error };
        if (!install.abort.signal.aborted) log.warn({ engine, error }, 'engine not installed');
      },
    );
    return install;
  }

  async #run(engine: EngineName, install: Install): Promise<void> {
    const { bulk, caches, stateFolder, log } = this.#args;
    const pace = bulk.pace(install.what, ENGINE_RULE);
    const { signal } = install.abort;
    const bytes = bytesOf(engine);
    using _operation = bulk.begin(pace, 'download');
    await bulk.untilAllowed(pace, signal);
    // The engine's archives are on the disk too while they are unpacked.
    if (bytes > 0)
      await caches.admit(2 * bytes).catch((cause: unknown) => Promise.reject(new Error(`${install.what}: ${messageOf(cause)}`)));
    log.info({ engine }, 'installing an engine');
    caches.engineBytes += 2 * bytes;
    try {
      const { installEngine } = await import('./install-engine.ts');
      await installEngine(engine, { pace, signal, stateFolder, onReceived: (more) => (install.receivedBytes += more) });
    } finally {
      caches.engineBytes -= isEngineInstalled(engine) ? bytes : 2 * bytes;
    }
  }
}
