import type { LlamaEmbeddingContext, LlamaModel, LlamaRankingContext } from 'node-llama-cpp';

import type { LoadOptions } from '../host-protocol.ts';

/** Bytes of main memory and of GPU memory. */
export interface Taken {
  readonly ram: number;
  readonly vram: number;
}

/** A model's embedding and reranking contexts. Each is created on first use. */
export interface NumberContexts {
  /** @throws Error if the model has an adapter */
  embedder(): Promise<LlamaEmbeddingContext>;
  /** @throws Error if the model is not a reranker, or has an adapter */
  ranker(): Promise<LlamaRankingContext>;
  /** The memory of the contexts created so far. It is estimated, because the library does not report it. */
  readonly taken: readonly Taken[];
  dispose(): Promise<void>;
}

/** @param onMade called after a context was created, which increases the model's memory */
export function createNumberContexts(model: LlamaModel, options: LoadOptions, onMade: () => void): NumberContexts {
  const { contextSize, threads, adapter } = options;
  // These contexts read each text in one batch.
  const shape = { contextSize, batchSize: contextSize, threads };
  const taken: Taken[] = [];

  async function make<T>(create: () => Promise<T>): Promise<T> {
    // The library's embedding and reranking contexts take no adapter, so the results would be those of the base model.
    if (adapter !== undefined) throw new Error('with an adapter it only generates text; use the base model');
    const made = await create();
    taken.push(takenBy(model, { ...shape, gpuLayers: model.gpuLayers }));
    onMade();
    return made;
  }

  const embedder = once(() => make(() => model.createEmbeddingContext(shape)));
  const ranker = once(() => make(() => model.createRankingContext(shape)));
  return {
    embedder: embedder.make,
    ranker: ranker.make,
    taken,
    async dispose() {
      for (const made of [embedder.made, ranker.made]) await made?.then((context) => context.dispose()).catch(() => {});
    },
  };
}

/** Estimates the memory of one such context from the file's header. */
export function takenBy(
  { fileInsights }: Pick<LlamaModel, 'fileInsights'>,
  { contextSize, gpuLayers }: { readonly contextSize: number; readonly gpuLayers: number },
): Taken {
  const shape = { contextSize, batchSize: contextSize, sequences: 1, isEmbeddingContext: true, modelGpuLayers: gpuLayers };
  const { cpuRam: ram, gpuVram: vram } = fileInsights.estimateContextResourceRequirements(shape);
  return { ram, vram };
}

/** Creates a value on the first call, and again after a failure. */
function once<T>(create: () => Promise<T>): { make: () => Promise<T>; readonly made: Promise<T> | undefined } {
  let made: Promise<T> | undefined;
  return {
    make() {
      made ??= create().catch((error: unknown) => {
        made = undefined;
        throw error;
      });
      return made;
    },
    get made() {
      return made;
    },
  };
}
