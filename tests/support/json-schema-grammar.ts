import { Gbnf } from '#contract/inference/grammar/gbnf.ts';
import { SchemaWriter } from '#contract/inference/grammar/json-schema.ts';

/** A whole grammar for one schema. @throws UnsupportedSchema */
export function jsonSchemaGrammar(schema: unknown, isStrict = true): string {
  const gbnf = new Gbnf();
  gbnf.define('root', '""');
  gbnf.define('root', new SchemaWriter(gbnf, schema, isStrict).write());
  return gbnf.toString();
}
