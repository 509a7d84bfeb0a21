import {
  CHAT_REVISION_2,
  CONVERTED_IMAGES,
  GIVEN_FIELDS,
  HANG_SUSPECTS,
  LARGE_BATCHES,
  MODEL_TRIALS,
  ONNX_MODELS,
  PLACEMENT_REPORTS,
  PLAIN_RESULTS,
  PROMPT_POOLS,
  REPLY_REVISION_2,
  SERVER_MODELS,
} from '../inference/inference-features.ts';

/**
 * An agent states what its version supports as one number, the protocol level. Coordinators of version 0.1.0 refuse a hello with more than
 * 64 features, so that list must not grow. What every agent of a version supports goes into a level. What depends on the machine gets a
 * field in `Capabilities`, which those coordinators ignore.
 */

/** Every input of a command is a regular file that the command may change, at any count and size. */
export const REGULAR_INPUTS = 'regular-inputs';

/** The agent keeps suspended attempts when a command permits that, lists them in its vitals, and knows the limit of their memory. */
export const LONG_SUSPENSIONS = 'long-suspensions';

/** The agent takes a reservation below an attempt's memory limit, and releases attempts that together use too much. */
export const SHARED_MEMORY_LIMIT = 'shared-memory-limit';

/** The agent knows the limit `stayAwake`. */
export const STAY_AWAKE = 'stay-awake';

/** The agent knows the limit `wake`. */
export const WAKE = 'wake';

/** The agent knows the limits `bandwidthMbit`, `metered` and `modelsInUse`. */
export const BULK_LIMITS = 'bulk-limits';

/** The agent understands `watch` and `exactCores` in a command. */
export const WATCH_RECORDS = 'watch-records';

/** The agent suspends and releases attempts to make room for other work, on the order `displace`. */
export const DISPLACEMENTS = 'displacements';

/** The agent understands `ports` in an order of exec, and the message `tunnel`. */
export const TUNNELS = 'tunnels';

/** The agent understands `session` in a command, and the message `endSession`. */
export const SESSIONS = 'sessions';

/** The agent understands `anyUsage` in a command. */
export const ANY_USAGE = 'any-usage';

/** The agent understands `outputBatches` in a command. */
export const OUTPUT_BATCHES = 'output-batches';

/** The agent understands `partList` in the bundles of a command. */
export const BUNDLE_PARTS = 'bundle-parts';

/** The agent reads environment archives of format 2, and understands `reusesPacks` in a command. */
export const REUSED_PACKS = 'reused-packs';

/** The agent understands `randomIds` in a command. */
export const RANDOM_IDS = 'random-ids';

/** The agent runs captured jobs, if it can mount the layout `root`. */
export const CAPTURES = 'captures';

/** The agent understands `growsMemory` in a command, and the message `timeLimit`. */
export const SESSION_POLICY = 'session-policy';

/** The agent understands `confirmsStop` in a command. */
export const CONFIRMED_STOPS = 'confirmed-stops';

/** The agent understands `session.workspace` in a command, `missing` in `uploadCheckpoint`, and `restarts` in `endSession`. */
export const WORKSPACES = 'workspaces';

/** The agent understands `server` in a command. */
export const MODEL_SERVERS = 'model-servers';

/** The agent understands a `CaptureIndex`, and `hasOuterOutputs` and `variables` of a `Capture`. */
export const CHECKED_CAPTURES = 'checked-captures';

/** The features that each level adds, starting with level 1. Never change a released level: version 0.2.0 has 1, and each later one the next. */
const LEVELS: readonly (readonly string[])[] = [
  [
    REGULAR_INPUTS,
    LONG_SUSPENSIONS,
    SHARED_MEMORY_LIMIT,
    STAY_AWAKE,
    WAKE,
    BULK_LIMITS,
    CONVERTED_IMAGES,
    PLAIN_RESULTS,
    PLACEMENT_REPORTS,
  ],
  [WATCH_RECORDS, DISPLACEMENTS, TUNNELS, SESSIONS, CHAT_REVISION_2, MODEL_TRIALS, ONNX_MODELS, ANY_USAGE],
  [
    OUTPUT_BATCHES,
    BUNDLE_PARTS,
    REUSED_PACKS,
    RANDOM_IDS,
    LARGE_BATCHES,
    REPLY_REVISION_2,
    CAPTURES,
    SESSION_POLICY,
    CONFIRMED_STOPS,
    WORKSPACES,
    GIVEN_FIELDS,
    MODEL_SERVERS,
    PROMPT_POOLS,
  ],
  [CHECKED_CAPTURES, SERVER_MODELS, HANG_SUSPECTS],
];

/** From this level on, an agent delivers no result after one of its cached files was damaged. */
export const FILE_CHECKS_LEVEL = 2;

/** The features that an agent of this level has besides those that it lists. An agent that states no level has level 0. */
export function featuresOfLevel(level = 0): string[] {
  return LEVELS.slice(0, level).flat();
}
