import { z } from 'zod';

const Name = z.string().min(1).max(4096);
/** A longer list of patterns is one that a shell has expanded, and is not recorded. */
export const RoleNames = z.array(Name).min(1).max(100);

/** The prefix of a file that is not in the working directory. Its base name follows. */
export const OUTSIDE = '../';

/**
 * What the client made of a command's files, by their paths in the working directory. The coordinator only stores this. With it, the web
 * UI can repeat the job with other files. A spec may lack it.
 */
export const FileRoles = z.strictObject({
  /** The patterns of the files that get a shard each. One that ends in `/` matches folders. */
  each: RoleNames.optional(),
  csv: Name.optional(),
  jsonl: Name.optional(),
  stdin: Name.optional(),
  /** The patterns of the files that are never sent. A retry keeps to them. */
  exclude: RoleNames.optional(),
  /** The files that named the packages of the environment. */
  packages: RoleNames.optional(),
});
export type FileRoles = z.infer<typeof FileRoles>;
