import type { Runtime, Session } from 'node:inspector';
import { createRequire } from 'node:module';

/** Reads the variables that a function has captured. Only V8's inspector shows them. A session in the same thread opens no port. */

interface Scope {
  readonly description: string;
  readonly object: Readonly<Record<string, unknown>>;
}

const NAME = 'corpgrid.closure';
/** Carries values between this code and the inspector. */
const box: { value?: unknown } = {};
let inspector: { readonly session: Session; readonly boxId: string } | undefined;

/** A session in the same thread answers before `post` returns. */
function post(session: Session, method: string, parameters: object): Partial<Runtime.EvaluateReturnType> {
  let answer: object | undefined;
  session.post(method, parameters, (_error, result) => void (answer = result));
  if (answer === undefined) throw new Error(`the inspector has not answered ${method}`);
  return answer;
}

function connect(): NonNullable<typeof inspector> {
  // An import would fail in a build of Node without the inspector.
  const session = new (createRequire(import.meta.url)('node:inspector') as { Session: typeof Session }).Session();
  session.connect();
  Reflect.set(process, NAME, box);
  const boxId = post(session, 'Runtime.evaluate', { expression: `process['${NAME}']` }).result?.objectId ?? '';
  Reflect.deleteProperty(process, NAME);
  return { session, boxId };
}

function scopesOf(run: Function): Scope[] {
  const { session, boxId } = (inspector ??= connect());
  const onBox = (functionDeclaration: string, ...args: Runtime.CallArgument[]) =>
    post(session, 'Runtime.callFunctionOn', { objectId: boxId, objectGroup: NAME, functionDeclaration, arguments: args }).result;
  try {
    box.value = run;
    const objectId = onBox('function () { return this.value; }')?.objectId;
    const properties = post(session, 'Runtime.getProperties', {
      objectId,
      ownProperties: true,
    }) as unknown as Runtime.GetPropertiesReturnType;
    const scopes = properties.internalProperties?.find(({ name }) => name === '[[Scopes]]')?.value?.objectId;
    if (scopes === undefined) return [];
    onBox('function (scopes) { this.value = scopes; }', { objectId: scopes });
    return Array.from(box.value as ArrayLike<Scope>);
  } finally {
    box.value = undefined;
    post(session, 'Runtime.releaseObjectGroup', { objectGroup: NAME });
  }
}

const signatureOf = ({ description, object }: Scope): string => `${description} ${Object.getOwnPropertyNames(object).join()}`;
const isOutermost = ({ description }: Scope): boolean => ['Global', 'Script', 'Module'].includes(description);
const sharedScopes = new WeakMap<Function, ReadonlySet<string>>();

/** Identifies the scopes around `start`, and around the functions that it wraps. @throws if they are unknown */
export function sharedScopesOf(start: Function): ReadonlySet<string> {
  const known = sharedScopes.get(start);
  if (known !== undefined) return known;
  const called = new Set(Function.prototype.toString.call(start).match(/[\w$]+(?=\()/g));
  const wrapped = [...variablesOf(start, new Set())].flatMap(([name, value]) =>
    called.has(name) && typeof value === 'function' ? value : [],
  );
  const signatures = new Set([start, ...wrapped].flatMap(scopesOf).flatMap((scope) => (isOutermost(scope) ? [] : signatureOf(scope))));
  sharedScopes.set(start, signatures);
  return signatures;
}

/** By their names, without those of modules and of the `shared` scopes. @throws if they are unknown */
export function variablesOf(run: Function, shared: ReadonlySet<string>): Map<string, unknown> {
  const variables = new Map<string, unknown>();
  for (const scope of scopesOf(run).toReversed()) {
    if (isOutermost(scope) || shared.has(signatureOf(scope))) continue;
    const { object } = scope;
    for (const name of Object.getOwnPropertyNames(object)) {
      try {
        variables.set(name, object[name]);
      } catch {
        // Its declaration has not run yet.
        variables.set(name, undefined);
      }
    }
  }
  return variables;
}
