import { HASHED_ORIGIN } from '#contract/agent/upstream-report.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';

import type { FoundModel, OfferedModel, ServerVariants } from './model-pool.protocol.ts';

/** Upstreams that list one id count as one model, although their files and contexts may differ. So may the contexts of agents' own files. */

export function variantsOf(offered: readonly (OfferedModel & { readonly device: string })[]): ServerVariants {
  return joinVariants(
    offered.map(({ device, size, contextSize, sequences = 1, isContextAssumed, weights, replica, origin = device }) => ({
      contextSizes: isContextAssumed === true ? [] : [contextSize],
      weights: weights === undefined ? [] : [weights],
      hasUnknownContext: isContextAssumed === true,
      upstreams: Number(size === UPSTREAM_SIZE && replica === undefined),
      servers: [{ device, origin: replica ? HASHED_ORIGIN : origin, contextSize: isContextAssumed ? 0 : contextSize, sequences }],
    })),
  );
}

export function joinVariants(all: readonly ServerVariants[]): ServerVariants {
  return {
    contextSizes: [...new Set(all.flatMap(({ contextSizes }) => contextSizes))].sort((a, b) => a - b),
    weights: [...new Set(all.flatMap(({ weights }) => weights))],
    hasUnknownContext: all.some(({ hasUnknownContext }) => hasUnknownContext),
    upstreams: all.reduce((sum, { upstreams }) => sum + upstreams, 0),
    servers: all
      .flatMap(({ servers }) => servers)
      .sort((a, b) => b.contextSize - a.contextSize || b.sequences - a.sequences || (a.device < b.device ? -1 : 1)),
  };
}

/** The model has the largest context of its servers, because a request that one of them finds too long goes to the next. */
export function withLargestContext(found: FoundModel): FoundModel {
  const contextSize = found.variants?.contextSizes.at(-1);
  return contextSize === undefined ? found : { ...found, model: { ...found.model, contextSize }, isContextAssumed: undefined };
}
