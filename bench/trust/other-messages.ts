const ignore = (): void => {};
const unasked = (): never => {
  throw new Error('nobody asks');
};

const OF_SHARDS = { append: unasked, call: unasked, close: unasked, stopShard: unasked, finished: unasked, failedFiles: unasked };
const UNASKED = { ...OF_SHARDS, quorum: unasked, control: unasked, summary: unasked, snapshot: unasked, storeReports: unasked };
const IGNORED = { leased: ignore, attempt: ignore, checkpoint: ignore, jobEnded: ignore, reopened: ignore, shardFailed: ignore };
const UNHEARD = {
  entered: unasked,
  recall: ignore,
  paced: ignore,
  disturbed: ignore,
  doubted: ignore,
  outputWaits: ignore,
  warn: ignore,
  shardWarned: ignore,
  grew: ignore,
  progress: ignore,
  leaseEvent: ignore,
  appendForCalls: ignore,
  stopCall: unasked,
};

/** The handlers of the job messages that the benchmark's stand-in for a job does not need. */
export const OTHER_MESSAGES = {
  ...UNASKED,
  ...IGNORED,
  ...UNHEARD,
  suspend: unasked,
  setPriority: unasked,
  setTimeLimit: unasked,
  restartShard: unasked,
  uploaded: unasked,
  handedOver: unasked,
};
