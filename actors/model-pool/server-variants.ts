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

function contextsDiffer({ variants }: FoundModel): boolean {
  return variants !== undefined && variants.contextSizes.length + Number(variants.hasUnknownContext) > 1;
}

/** The devices with the model's context. Undefined if all have it. */
export function largestServersOf(found: FoundModel): string[] | undefined {
  if (!contextsDiffer(found)) return undefined;
  return found.variants?.servers.flatMap(({ device, contextSize }) => (contextSize < found.model.contextSize ? [] : device));
}

/** The devices whose context is below this many tokens, or else may be below the model's. */
export function smallerServersOf(found: FoundModel, tokens: number | undefined): string[] {
  const needed = Math.min(tokens ?? Infinity, found.model.contextSize);
  const servers = contextsDiffer(found) ? (found.variants?.servers ?? []) : [];
  return servers.flatMap(({ device, contextSize }) => (contextSize < needed && (contextSize > 0 || tokens === undefined) ? device : []));
}

/** By device, the contexts that are known to be below the model's. */
export function smallerContextsOf({ model, variants }: FoundModel): Map<string, number> {
  const smaller = variants?.servers.filter(({ contextSize }) => contextSize > 0 && contextSize < model.contextSize);
  return new Map(smaller?.map(({ device, contextSize }) => [device, contextSize]));
}
