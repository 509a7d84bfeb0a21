import { z } from 'zod';

/** A coordinator with a valid lease, as the responding coordinator last read it from the database. */
export const CoordinatorSummary = z.strictObject({
  id: z.string(),
  /** Where the other coordinators reach it. */
  address: z.string(),
  /** `standby`: it refuses work, because it and the serving coordinators do not reach each other, or it lacks storage. */
  state: z.enum(['serving', 'standby', 'leaving']),
  /** The coordinator's links to the others, without the unchecked ones. */
  links: z.array(
    z.strictObject({
      /** The other coordinator's address. */
      to: z.string(),
      /** Null while the link works. */
      failure: z.strictObject({ cause: z.enum(['name', 'connection', 'certificate', 'identity']), message: z.string() }).nullable(),
    }),
  ),
  /** The coordinator's object store does not answer, or its disk is full. */
  lacksStorage: z.literal(true).optional(),
});
export type CoordinatorSummary = z.infer<typeof CoordinatorSummary>;
