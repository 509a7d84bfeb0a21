/** What an agent says when the object store turned it down. */
export function storeAnswered(what: string, status: number): string {
  return `${what}: the store answered ${status}`;
}

/** The object that was given to a machine with other bytes than its own, as that machine says; undefined when its attempt failed of something else. */
export function objectOfOtherBytes(reason: string): string | undefined {
  return /\bobject ([0-9a-f]{64}) has other bytes than promised/.exec(reason)?.[1];
}

/** What an agent says of a command that it does not obey because of its epoch. */
export const LOWER_EPOCH = 'its machine has seen a higher epoch than that of its lease';

const FAULTS = [/^(object [0-9a-f]{64}|upload of the output): the store answered \d{3}$/, /^fetch failed$/, /^nothing moved for \d+ ms$/];

/** Whether an attempt failed because the machine could not have what the grid owed it. By the words, which older agents say too. */
export function isGridFault(reason: string): boolean {
  return FAULTS.some((fault) => fault.test(reason));
}
