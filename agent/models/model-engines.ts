import path from 'node:path';

import type { EngineInstalls, Waiter } from '#agent/engines/engine-installs.ts';
import { engineFiles, type EngineName, isEngineInstalled, SERVER_PROGRAM } from '#agent/engines/engines.ts';
import { cxxRuntime } from '#agent/engines/system-needs.ts';
import type { StartEngine } from '#agent/inference/engine.ts';
import { type GpuPlan, planGpus, type PlanOptions, unusedText } from '#agent/inference/gpu-plan.ts';
import { installingTrial, tryLlamaServer, tryOwnEngine } from '#agent/inference/llama-cpp/engine-trial.ts';
import { llamaServer, type LlamaServerOptions } from '#agent/inference/llama-server/llama-server.ts';
import { sampleVocabulary, type VocabularySample } from '#agent/inference/llama-server/vocabulary-check.ts';
import type { ModelFile } from '#agent/inference/model-file.ts';
import type { Vitals } from '#contract/agent/vitals.ts';

interface EnginesArgs extends Pick<PlanOptions, 'selection'>, Omit<LlamaServerOptions, 'program' | 'file'> {
  readonly installs: EngineInstalls;
  /** The GPUs and their engines, as the agent has advertised them to the grid. */
  readonly plan: GpuPlan;
}

/** An installed engine, and its view of the GPUs. */
export interface ReadyEngine {
  readonly name?: EngineName;
  readonly plan: GpuPlan;
  readonly tryEngine?: PlanOptions['tryEngine'];
  readonly server?: StartEngine;
}

/** Provides the engines of models. It installs each when it is first needed, and then finds out which GPUs it can use. */
export class ModelEngines {
  readonly #args: EnginesArgs;
  #plan: GpuPlan;
  #isFinal: boolean;
  #lacking: readonly EngineName[] = [];
  #isRetrying = false;
  readonly #closed = new AbortController();
  readonly #serverPlans: Partial<Record<EngineName, Promise<GpuPlan>>> = {};
  readonly #samples = new WeakMap<ModelFile, VocabularySample>();

  constructor(args: EnginesArgs) {
    this.#args = args;
    this.#plan = args.plan;
    this.#isFinal = args.plan.isProvisional !== true;
  }

  /** Corrects what the agent has advertised. A GPU is offered again once the engine that it lacked is installed. */
  get vitals(): Pick<Vitals, 'gpuUnused'> {
    return this.#plan === this.#args.plan || this.#lacking.some(isEngineInstalled)
      ? {}
      : { gpuUnused: this.#plan.uses.map((use) => (typeof use === 'string' ? null : unusedText(use))) };
  }

  /** @param gpus the indices of the GPUs that the grid has chosen, which never include one with shared memory or of unknown size */
  async builtIn(gpus: readonly number[], waiter: Waiter): Promise<ReadyEngine> {
    await this.#needCpu(waiter);
    const mayUseGpu = gpus.length + this.#lacking.length > 0 || this.#args.plan.gpus.some(({ memoryBytes }) => memoryBytes === 0);
    if (this.#plan !== this.#args.plan && this.#plan.hasTimedOut === true)
      this.#retryInBackground(() => this.#tryBuiltIn({ signal: this.#closed.signal }));
    else if (!this.#isFinal && mayUseGpu) await this.#tryBuiltIn(waiter);
    return { plan: this.#plan, tryEngine: tryOwnEngine };
  }

  /** The driver may hang, so only one load waits for the long limit. A failed retry leaves the plan as it is. */
  #retryInBackground(retry: () => Promise<void>): void {
    if (this.#isRetrying) return;
    this.#isRetrying = true;
    void Promise.allSettled([retry()]).then(() => (this.#isRetrying = false));
  }

  async #tryBuiltIn(waiter: Waiter): Promise<void> {
    const { installs, plan: advertised } = this.#args;
    const lacking = new Set<EngineName>();
    const install = async (name: EngineName): Promise<void> => {
      waiter.signal.throwIfAborted();
      lacking.add(name);
      await installs.need(name, waiter, true);
      lacking.delete(name);
    };
    const plan = await this.#planWith(installingTrial(advertised.gpus, install, {}, waiter.signal));
    waiter.signal.throwIfAborted();
    this.#plan = plan;
    this.#isFinal = lacking.size === 0;
    this.#lacking = [...lacking];
  }

  async server(name: EngineName, file: ModelFile, waiter: Waiter): Promise<ReadyEngine> {
    await this.#needCpu(waiter);
    await this.#args.installs.need(name, waiter, true);
    const vocabulary = this.#samples.get(file) ?? (await sampleVocabulary(file.path, waiter.signal));
    this.#samples.set(file, vocabulary);
    const program = path.join(engineFiles(name), SERVER_PROGRAM);
    const tryEngine: PlanOptions['tryEngine'] = async (engine, visible) =>
      engine === 'cuda'
        ? { reason: 'CUDA needs a build of your own (--llama-server)' }
        : tryLlamaServer(program, engine, visible, this.#closed.signal);
    const plan = await (this.#serverPlans[name] ??= this.#planWith(tryEngine));
    const retry = async (): Promise<void> => void (this.#serverPlans[name] = Promise.resolve(await this.#planWith(tryEngine)));
    if (plan.hasTimedOut === true) this.#retryInBackground(retry);
    return { name, plan, tryEngine, server: llamaServer({ ...this.#args, program, file, vocabulary }) };
  }

  onnx(waiter: Waiter): Promise<void> {
    return this.#args.installs.need('onnx', waiter);
  }

  close(): Promise<void> {
    this.#closed.abort();
    return this.#args.installs.close();
  }

  async #needCpu(waiter: Waiter): Promise<void> {
    for (const name of ['cpu' as const, ...cxxRuntime()]) await this.#args.installs.need(name, waiter);
  }

  #planWith(tryEngine: PlanOptions['tryEngine']): Promise<GpuPlan> {
    return planGpus(this.#args.plan.gpus, { selection: this.#args.selection, environment: process.env, tryEngine });
  }
}
