import { storedOutputsOf } from '#store/reused-shards.ts';
import { storedInputsOf } from '#store/appended-shards.ts';
import type { ObjectInventoryMethods } from '#store/object-inventory.ts';
import { specText, wanted } from './objects.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

function usersOf(tables: Tables, sha256: string): string[] {
  const users = new Set<string>();
  for (const { row, votes, reused, appended, reports } of tables.jobs.values()) {
    const isOutput = storedOutputsOf([...votes, ...reused].filter(({ refusal }) => refusal === null)).includes(sha256);
    const isFailedOutput = [...reports.values()].some(({ failedFiles }) => failedFiles?.sha256 === sha256);
    const isInput = appended.flatMap(storedInputsOf).includes(sha256);
    if (isOutput || isFailedOutput || isInput || specText(tables, row).includes(`"${sha256}"`)) users.add(`job ${row.id}`);
  }
  for (const checkpoint of tables.checkpoints.values())
    if (checkpoint && [checkpoint.object, ...(checkpoint.parts ?? [])].some((each) => each.sha256 === sha256))
      users.add(`job ${checkpoint.job}`);
  for (const { name, adapter, projector, ...model } of tables.storedModels.values()) {
    if (model.rangeTable === sha256 || [model, adapter, projector].some((file) => file?.sha256 === sha256 || file?.chunks === sha256))
      users.add(`model ${name}`);
  }
  for (const { row, steps } of tables.schedules.values()) if (JSON.stringify(steps).includes(sha256)) users.add(`schedule ${row.name}`);
  for (const { row } of tables.deployments.values()) if (JSON.stringify(row.versions).includes(sha256)) users.add(`deployment ${row.name}`);
  for (const [object, lists] of tables.chunkLists)
    if ([...lists.values()].some(({ list }) => list.sha256 === sha256)) users.add(`chunk list of ${object}`);
  for (const file of tables.files.values()) if (file?.sha256 === sha256) users.add(`file ${file.id}`);
  for (const [name, { object }] of tables.batchResults) if (object === sha256) users.add(`batch ${name.split(' ')[0]}`);
  for (const { id, built } of tables.environments.values()) if (built?.archive.sha256 === sha256) users.add(`environment ${id}`);
  return [...users].toSorted();
}

export function objectInventoryMethods(connection: Connection, tables: Tables): ObjectInventoryMethods {
  return {
    recordedObjects: (after, limit) =>
      connection.read('recordedObjects', () =>
        [...tables.objects]
          .filter(([sha256]) => sha256 > after)
          .map(([sha256, { size }]) => ({ sha256, size }))
          .toSorted((a, b) => (a.sha256 < b.sha256 ? -1 : 1))
          .slice(0, limit),
      ),
    objectUsers: (hashes) =>
      connection.read('objectUsers', () => {
        const referenced = wanted(tables);
        return new Map(hashes.filter((sha256) => referenced.has(sha256)).map((sha256) => [sha256, usersOf(tables, sha256)]));
      }),
  };
}
