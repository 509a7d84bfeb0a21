import { sql } from 'kysely';

import { applyUpdate, newReputation } from '../rules/reputation-rules.ts';
import { storableText } from '../rules/storable-text.ts';
import type { AnswerMethods, AnswerRow } from '../answers.ts';
import { lockReputationsOf, writeReputations } from './devices/reputations.ts';
import { type Database, inTransaction } from './transaction.ts';

export function answerMethods(db: Database): AnswerMethods {
  return {
    /** Rows are sorted so that concurrent writers of the same rows cannot deadlock. */
    async recordAnswers(answers) {
      const rows = [...answers].sort((a, b) => (a.id < b.id ? -1 : 1));
      await sql`
        insert into answers (id, tenant, model_name, device, public_key, statement, signature, at, finding)
        select * from unnest(
          ${rows.map((a) => a.id)}::text[],
          ${rows.map((a) => a.tenant)}::text[],
          ${rows.map((a) => storableText(a.modelName))}::text[],
          ${rows.map((a) => a.device)}::text[],
          ${rows.map((a) => a.publicKey)}::text[],
          ${rows.map((a) => a.statement)}::text[],
          ${rows.map((a) => a.signature)}::text[],
          ${rows.map((a) => a.at)}::bigint[],
          ${rows.map((a) => a.finding)}::text[]
        )
        on conflict (id) do nothing
      `.execute(db);
    },
    async findAnswer(id) {
      const { rows } = await sql<AnswerRow>`
        select id, tenant, model_name as "modelName", device, public_key as "publicKey", statement, signature, at, finding
        from answers where id = ${storableText(id)}
      `.execute(db);
      return rows[0] ?? null;
    },
    recordFinding({ answer, finding, reputationUpdates: { app, updates }, at }) {
      return inTransaction(db, async (tx) => {
        const devices = [...new Set(updates.map(({ device }) => device))].sort();
        const reputations = await lockReputationsOf(
          tx,
          devices.map((device) => newReputation(device, app, at)),
        );
        for (const update of updates) {
          const reputation = reputations.get(`${app} ${update.device}`);
          if (reputation === undefined) throw new Error(`The reputation of ${update.device} was not locked.`);
          applyUpdate(reputation, update, at);
        }
        const updated = devices.flatMap((device) => reputations.get(`${app} ${device}`) ?? []);
        writeReputations(tx, updated);
        if (finding !== null) await sql`update answers set finding = ${finding} where id = ${answer}`.execute(tx);
        return updated;
      });
    },
  };
}
