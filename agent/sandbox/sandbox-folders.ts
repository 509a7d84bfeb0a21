import { removeTree } from '#runtime/os/remove-tree.ts';

/** The folders of closed sandboxes that could not be removed. They may hold any tenant's data. A restarted agent empties its work folder. */
const left = new Set<string>();

/** Never rejects, because the sandbox's attempt has its result already. */
export async function removeSandboxFolder(folder: string): Promise<void> {
  await removeTree(folder).catch(() => left.add(folder));
}

/** Repeats the removals that have failed. @throws while a folder remains, so that the agent confirms no erasure */
export async function removeLeftSandboxFolders(): Promise<void> {
  const failures: unknown[] = [];
  for (const folder of left)
    await removeTree(folder).then(
      () => left.delete(folder),
      (error: unknown) => failures.push(error),
    );
  if (failures.length > 0) throw failures[0];
}
