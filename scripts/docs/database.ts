import { openOrm } from '#runtime/database/orm.ts';
import { createLog } from '#runtime/observe/log.ts';
import { entities } from '#store/entities.ts';

/** Generates the schema from the entities, without a database. A test checks that the migrations produce the same schema. */
export async function databasePage(): Promise<readonly string[]> {
  // The ORM connects only for a statement, and none is sent.
  const orm = await openOrm({ url: 'postgres://unused.invalid/unused', entities, migrations: [], log: createLog('docs', 'error') });
  const statements = (await orm.schema.getCreateSchemaSQL({ wrap: false })).split('\n').filter((line) => line !== '');
  await orm.close();
  const tables = Map.groupBy(statements, (statement) => /(?:table| on) "(\w+)"/.exec(statement)?.[1] ?? 'other');
  return [
    '# Database schema',
    'The PostgreSQL schema after all migrations. It is internal and may change with any release: use the API to read and change a grid. ' +
      'Times are milliseconds since 1970. `store/entities/` describes the columns, and the [glossary](glossary.md#released-names) ' +
      'explains non-standard names.',
    ...[...tables.keys()].sort().flatMap((name) => [`## ${name}`, ['```sql', ...(tables.get(name) ?? []).map(format), '```'].join('\n')]),
  ];
}

/** Puts each column of a `create table` on its own line. */
function format(statement: string): string {
  const [, head, columns] = /^(create table "\w+") \((.*)\);$/.exec(statement) ?? [];
  const lines = columns?.split(/, (?=(?:"\w+" [a-z]|primary key|constraint))/).join(',\n  ');
  return lines === undefined ? statement : `${head} (\n  ${lines}\n);`;
}
