/**
 * A private job does the work of one request to a model, and only the coordinator can list, read or name it (decision 0064). Its id tells
 * it from other jobs, so no check needs the database. These ids have UUID version 8, which no random or time-based UUID has.
 */

const PREFIX = 'c0a9c0de-5eec-8';

/** The first and the last id of a private job. */
export const PRIVATE_JOB_IDS = [`${PREFIX}000-0000-000000000000`, `${PREFIX}fff-ffff-ffffffffffff`] as const;

/** @param uuid a fresh random one */
export function privateJobId(uuid: string): string {
  return PREFIX + uuid.slice(PREFIX.length);
}

/** @param id in lower case, as `JobId` returns it */
export function isPrivateJob(id: string): boolean {
  return id.startsWith(PREFIX);
}

/** The second and third group of the id of a model server's replica. Such a job sees all tenants' prompts, so it exists only for admins. */
export const SERVER_JOB_MARK = '-5e4e-85e4-';

/** @param hex at least 23 hexadecimal digits */
export function serverJobId(hex: string): string {
  return `${hex.slice(0, 8)}${SERVER_JOB_MARK}8${hex.slice(8, 11)}-${hex.slice(11, 23)}`;
}

export function isServerJob(id: string): boolean {
  return id.startsWith(SERVER_JOB_MARK, 8);
}

/** Whether a key that is limited to this tenant may see the job. Null stands for an admin. */
export function isVisibleTo(tenant: string | null, id: string, owner: string): boolean {
  return tenant === null || (owner === tenant && !isServerJob(id));
}
