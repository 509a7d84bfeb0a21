import { z } from 'zod';

/**
 * What a sandbox observed of a command (decision 0113). It is not signed, and its machine may lie, so it may only cause a message, mark
 * a captured shard, choose the shard of a trial, and make `--apply` keep former files.
 *
 * A path is relative if it is in the working directory, which is `.`. It starts with `~` if it is in the home folder, which is also /tmp.
 * Other paths are absolute, and because the working directory is /work, `/x` also stands for `../x`.
 * A record with `checked` has absolute paths, except in a working directory or home folder that is not at the user's own path.
 */

export const OBSERVATION_KINDS = [
  /** The command looked for this path, and did not find it. */
  'missing',
  /** The command checked for this path, and then created it. */
  'created',
  /** The command created this folder of the working directory, and looked for something in it or listed it. */
  'made',
  /** The sandbox grade `own` did not let the command write to this path. */
  'denied',
  /** The command listed this folder. The detail is the number of its visible entries, if they are too many for `present`. With `checked`, only the working directory is reported, as `.`. */
  'listed',
  /** A visible entry of such a folder, when the command ended. */
  'present',
  /** The command looked for further paths in this folder, for which the record has no room. With the detail `below`, also in its subfolders. */
  'searched',
  /** Likewise, the command listed this folder. */
  'walked',
  /** The command started this program of the machine. */
  'started',
  /** The command read the local time zone. The subject is empty. The detail is `start` if Python did so, as at each of its starts. */
  'timeZone',
  /** The name of a system call that the sandbox refused. */
  'refused',
  /** The record has every use of a path in its job's scope that the user's disk may answer differently. The subject is `Capture.workdir`. */
  'checked',
  /** With `checked`: a source file of the working directory that the command opened, or a program there that it started. At most 300. */
  'source',
  /** Likewise another text file of up to 1 MiB. After 300 of them, `FOLDER/*.EXT` stands for the files of a type. */
  'text',
  /** With `checked`: the command wrote this file from its start. */
  'replaced',
  /** With `checked`: the command tried to use this stand-in. */
  'unsent',
  /** With `checked`: the command deleted this stand-in, or this file that it was given outside its working directory. The detail may be `overwritten`. */
  'deleted',
  /** With `checked`: the command depended on the entries of this folder. The detail is the SHA-256 of the `comparedListing` that it was given. */
  'listing',
  /** With `checked`: the command searched the system folders for this program, library or package, and found it nowhere. The subject is a path that it tried. */
  'unfound',
  /** With `checked`: a folder of Python's packages, if one of them is a system folder. The subject is the folder, a line break, and modules joined by `/`. */
  'packages',
  /** With `checked`: the sandbox prevented a connection to this `ADDRESS:PORT`, host name or path of a socket. */
  'connection',
  /** With `hasUnsentInput`: the command read its standard input. The subject is empty. */
  'input',
  /** The command waited for input from the terminal that stands for its user's, and got an end of file. The subject is empty. */
  'terminal',
  /** The command has listened to that terminal for a long time without working, but may end by itself. The subject is empty. */
  'listening',
  /** With `checked`: the command has not touched the shard's own file or folder. The subject is empty. */
  'untouched',
  /** The command has deleted or changed an input, and has written a file that its result leaves out. The subject is empty. */
  'discarded',
  /**
   * Why the record lacks something: `bound`, `device` or `repository` if a program or git stopped at the working directory's top, `hidden` if a process forbade the reading of its memory, `name` if a path cannot be reported,
   * `java` if Java listed /tmp, `resumed` if the attempt started from a checkpoint, or `link` if the sandbox could not create the links to the shard's own files.
   * With the detail `summarized`, `searched` and `walked` stand for all omitted paths except those of installed software.
   */
  'incomplete',
] as const;
export type ObservationKind = (typeof OBSERVATION_KINDS)[number];

/** The bounds of one attempt's record. */
export const MAX_OBSERVATIONS = 4000;
export const MAX_RECORD_CHARACTERS = 200_000;
export const MAX_SUBJECT_LENGTH = 1024;

/** PostgreSQL stores neither NUL nor an unpaired surrogate. */
const text = (length: number): z.ZodString =>
  z
    .string()
    .max(length)
    .regex(/^[^\0\p{Surrogate}]*$/u);

/** The kind, its subject, and a detail or ''. Readers ignore the kinds of later releases. */
const Observation = z.tuple([text(32), text(MAX_SUBJECT_LENGTH), text(64)]);
export type Observation = z.infer<typeof Observation>;

export function recordCharacters(observations: readonly Observation[]): number {
  return observations.reduce((sum, [kind, subject, detail]) => sum + kind.length + subject.length + detail.length, 0);
}

/** The record of one attempt. */
export const WatchRecord = z.object({
  observations: z
    .array(Observation)
    .max(MAX_OBSERVATIONS)
    .refine((all) => recordCharacters(all) <= MAX_RECORD_CHARACTERS),
  /** The time that watching took. */
  seconds: z.number().nonnegative().max(1e9),
  /** The attempt has not succeeded: it failed, or the record is partial. */
  failed: z.boolean(),
  /** The attempt was still running. Its last record replaces this one. */
  isPartial: z.literal(true).optional(),
});
export type WatchRecord = z.infer<typeof WatchRecord>;

/** About the most that a record takes in a message or in memory. */
export function recordBytes(record: WatchRecord | undefined): number {
  // A UTF-16 unit takes at most three bytes in UTF-8, and each observation has a fixed overhead.
  return record === undefined ? 0 : 3 * recordCharacters(record.observations) + 64 * record.observations.length;
}

/** The record of one attempt of a shard. */
export interface ShardRecord extends Pick<WatchRecord, 'observations' | 'failed' | 'isPartial'> {
  readonly shard: number;
  readonly device: string;
}

/** `GET /api/jobs/ID/records` returns the records of this many shards. */
export const RECORD_PAGE_SHARDS = 100;

export interface JobObservation {
  readonly kind: string;
  readonly subject: string;
  readonly detail: string;
  /** The first failed shard with this observation, or else the first shard with it. */
  readonly shard: number;
  readonly failed: boolean;
}

/** The records of a job's shards together. The failed attempts of a shard that succeeded later are left out. */
export interface JobWatchRecord {
  /** Distinct observations, in the order of their shards. If they are too many, one of them is `incomplete` with the subject `bound`. */
  readonly observations: readonly JobObservation[];
  /** The shards that ran to their end and have no record. Zero if the job did not ask for one. */
  readonly unwatched: number;
  /** The time that watching took, and the whole time of the same attempts. */
  readonly watchSeconds: number;
  readonly seconds: number;
}

export const NO_RECORD: JobWatchRecord = { observations: [], unwatched: 0, watchSeconds: 0, seconds: 0 };

/** The record of a job that has only this attempt. */
export function recordOfShard(shard: number, record: WatchRecord | undefined, seconds: number): JobWatchRecord {
  const observations = record?.observations.map(([kind, subject, detail]) => ({ kind, subject, detail, shard, failed: record.failed }));
  return { observations: observations ?? [], unwatched: record === undefined ? 1 : 0, watchSeconds: record?.seconds ?? 0, seconds };
}

/** A shorter delay is not worth a message. */
const NOTICEABLE_SECONDS = 0.25;

/** The notes for the user that follow from the record alone. `off` is the option that disables watching in the user's client. */
export function recordNotes({ observations, watchSeconds, seconds }: JobWatchRecord, off = '--watch off'): string[] {
  const refused = observations.filter(({ kind, failed }) => kind === 'refused' && failed);
  const denied = observations.filter(({ kind, failed }) => kind === 'denied' && failed);
  const isSlowed = watchSeconds >= NOTICEABLE_SECONDS && watchSeconds > (seconds - watchSeconds) / 10;
  return [
    refused[0] &&
      `shard ${refused[0].shard} failed after the sandbox refused these system calls: ${subjects(refused, 12)}. docs/reference/sandbox.md has the reasons`,
    refused.some(({ subject }) => subject === 'ptrace') &&
      'a program built with -fsanitize=address needs ptrace only to find leaks. Add --env ASAN_OPTIONS=detect_leaks=0',
    denied[0] &&
      `shard ${denied[0].shard} failed after the sandbox grade "own" refused to write ${subjects(denied, 3)}. \`corpgrid doctor\` on its machine says how to get the full sandbox`,
    isSlowed &&
      `watching for missing files took ${watchSeconds.toFixed(1)} s of the shards' ${seconds.toFixed(1)} s; ${off} saves that time if the command needs no repair`,
  ].filter((note) => typeof note === 'string');
}

function subjects(observations: readonly JobObservation[], limit: number): string {
  const named = observations.slice(0, limit).map(({ subject }) => subject);
  return named.join(', ') + (observations.length > limit ? ` and ${observations.length - limit} more` : '');
}
