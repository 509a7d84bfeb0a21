export interface ThreadOptions {
  /** Cores of the processor. */
  readonly cores: number;
  /** The threads of a model that runs alone. */
  readonly alone: number;
  /** The number of models that are computing on the CPU now. */
  readonly models: number;
  /** Whether the machine's user is present. */
  readonly isInUse: boolean;
  /** The cores that the machine's limit leaves for models. */
  readonly allowed?: number;
}

/**
 * The number of threads for each model. The engine's threads spin while they wait for each other, so more threads than cores slow all
 * models down many times over, and disturb the machine's user. Together the models leave one core free, or half of the cores while the
 * machine is in use.
 */
export function threadShare({ cores, alone, models, isInUse, allowed = Infinity }: ThreadOptions): number {
  // A setting that gives a model all cores is honoured, unless the user is present.
  const together = isInUse ? Math.floor(cores / 2) : Math.max(cores - 1, alone);
  return Math.max(1, Math.min(alone, Math.floor(Math.min(together, allowed) / Math.max(1, models))));
}
