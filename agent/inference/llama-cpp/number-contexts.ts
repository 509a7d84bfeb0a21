import type { LlamaEmbeddingContext, LlamaModel, LlamaRankingContext } from 'node-llama-cpp';

import type { LoadOptions } from '../host-protocol.ts';

/** Bytes in the machine's memory and in that of GPUs. */
export interface Taken {
  readonly ram: number;
  readonly vram: number;
}

/** What computes vectors and scores of one model: each a context of its own, made when it is first wanted. */
export interface NumberContexts {
  /** @throws Error with an adapter */
  embedder(): Promise<LlamaEmbeddingContext>;
  /** @throws Error when the model was not made for it, and with an adapter */
  ranker(): Promise<LlamaRankingContext>;
  /** Of those that are there. Estimates: the library does not say what they take. */
  readonly taken: readonly Taken[];
  dispose(): Promise<void>;
}

/** @param onMade one more is there, and takes memory */
export function createNumberContexts(model: LlamaModel, options: LoadOptions, onMade: () => void): NumberContexts {
  const { contextSize, threads, adapter } = options;
  // They read each text in one piece.
  const shape = { contextSize, batchSize: contextSize, threads };
  const taken: Taken[] = [];

  async function make<T>(create: () => Promise<T>): Promise<T> {
    // The library's contexts for numbers take no adapter: they would answer for the bare model.
    if (adapter !== undefined) throw new Error('with an adapter it only writes text; ask the model without one');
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

/** What one of them takes, as the file's header lets expect. */
export function takenBy(
  { fileInsights }: Pick<LlamaModel, 'fileInsights'>,
  { contextSize, gpuLayers }: { readonly contextSize: number; readonly gpuLayers: number },
): Taken {
  const shape = { contextSize, batchSize: contextSize, sequences: 1, isEmbeddingContext: true, modelGpuLayers: gpuLayers };
  const { cpuRam: ram, gpuVram: vram } = fileInsights.estimateContextResourceRequirements(shape);
  return { ram, vram };
}

/** Made at the first call, and again after a failure. */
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
