import type { AgentHello, Capabilities } from '#contract/agent/agent-link.ts';
import { featuresOfLevel } from '#contract/agent/protocol-level.ts';

/** A fleet has a few distinct feature lists, but agents can send any, so the cache is bounded. */
const MAX_LISTS = 256;

interface Features {
  readonly list: string[];
  readonly set: ReadonlySet<string>;
}

const known = new Map<string, Features>();

function shared({ features: list = [], level }: Pick<Capabilities, 'features' | 'level'>): Features {
  const key = JSON.stringify([list, level]);
  let features = known.get(key);
  if (features === undefined) {
    if (known.size >= MAX_LISTS) known.clear();
    known.set(key, (features = { list, set: new Set([...list, ...featuresOfLevel(level)]) }));
  }
  return features;
}

/** Returns an equal hello whose feature list is shared by all agents with the same features. This saves 1 kB per session. */
export function withSharedFeatures(hello: AgentHello): AgentHello {
  const { capabilities } = hello;
  if (capabilities.features === undefined) return hello;
  return { ...hello, capabilities: { ...capabilities, features: shared(capabilities).list } };
}

/** The features that the agent lists, and those of its protocol level. Agents with the same features share the set. */
export function featuresOf(capabilities: Pick<Capabilities, 'features' | 'level'>): ReadonlySet<string> {
  return shared(capabilities).set;
}
