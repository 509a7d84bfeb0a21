/** The method of the engine's sequences that says before each draw how to draw. It is not part of its API. */
interface Configurable {
  _resolveSamplerConfig?: (options: object) => unknown;
}

/**
 * Has each draw on a sequence take the seed that `seedNow` names, until the answered function is called. Undefined when the engine is not
 * what it was in the version this was written for.
 *
 * Its API takes one seed for a whole run, and makes a sampler for each run: 12 bytes for each token of the vocabulary, fresh from the system
 * and kept until they are collected. A run for each token took a thirteenth of an answer's time.
 */
export function reseed(sequence: object, seedNow: () => number): (() => void) | undefined {
  const configurable: Configurable = sequence;
  const resolve = configurable._resolveSamplerConfig;
  if (typeof resolve !== 'function') return undefined;
  configurable._resolveSamplerConfig = (options) => resolve.call(sequence, { ...options, seed: seedNow() });
  return () => {
    configurable._resolveSamplerConfig = resolve;
  };
}
