import type { ProblemJson } from '#contract/api/live.ts';

import type { Connection } from '../live/grid-socket.ts';
import { asProblem, UNREACHABLE } from '../live/problem.ts';
import { createSource, type Source } from '../live/source.ts';
import type { KeyStore } from './key-store.ts';

/**
 * Whether the browser is signed in.
 *
 * - `signed-out`: the sign-in page, with the reason if there is one.
 * - `verifying`: the coordinator is checking a new key.
 * - `signed-in`: the pages. A stored key starts here, so that an unreachable coordinator shows as a lost connection.
 *
 * A key that the coordinator refuses, at once or later, is removed and leads to `signed-out`.
 */
export type AuthState<S> =
  | { readonly phase: 'signed-out'; readonly problem: ProblemJson | null }
  | { readonly phase: 'verifying' }
  | { readonly phase: 'signed-in'; readonly session: S };

interface AuthSession {
  readonly key: string;
  readonly socket: { readonly connection: Source<Connection> };
  close(): void;
}

export interface Auth<S> {
  readonly state: Source<AuthState<S>>;
  /** A promise is a session key that is being requested; if it rejects, its problem is shown. */
  signIn(key: string | Promise<string>): void;
  /** Switches to the stored key, which another tab may have changed. */
  follow(): void;
}

/** @param given a key from the URL, which takes precedence over the stored one */
export function createAuth<S extends AuthSession>(options: {
  keys: KeyStore;
  open: (key: string) => S;
  given: string | Promise<string> | null;
}): Auth<S> {
  const { keys, open, given } = options;
  const state = createSource<AuthState<S>>({ phase: 'signed-out', problem: null });
  let session: S | null = null;

  function endSession(problem: ProblemJson | null): void {
    session?.close();
    session = null;
    state.set({ phase: 'signed-out', problem });
  }

  function startSession(key: string, isStored: boolean): void {
    session?.close();
    const opened = open(key);
    session = opened;
    state.set(isStored ? { phase: 'signed-in', session: opened } : { phase: 'verifying' });
    opened.socket.connection.subscribe(() => {
      if (session !== opened) return;
      const now = opened.socket.connection.get();
      if (now.phase === 'refused') {
        const wasStored = keys.read() === key;
        if (wasStored) keys.clear();
        // Another tab may have stored a newer key.
        const newer = state.get().phase === 'signed-in' && !wasStored ? keys.read() : null;
        if (newer === null) endSession(now.problem);
        else startSession(newer, true);
      } else if (state.get().phase === 'verifying') {
        if (now.phase === 'connected' || now.phase === 'forbidden') {
          keys.save(key);
          state.set({ phase: 'signed-in', session: opened });
        } else if (now.phase === 'connecting' && now.problem) {
          endSession(now.problem);
        }
      }
    });
  }

  function signIn(key: string | Promise<string>): void {
    if (typeof key === 'string') return startSession(key, false);
    session?.close();
    session = null;
    state.set({ phase: 'verifying' });
    key.then(
      (received) => startSession(received, false),
      (error: unknown) => {
        // Opening a used link again does not sign a browser out.
        const stored = keys.read();
        if (stored === null) endSession(asProblem(error, UNREACHABLE));
        else startSession(stored, true);
      },
    );
  }

  const stored = keys.read();
  if (given !== null) signIn(given);
  else if (stored !== null) startSession(stored, true);

  return {
    state,
    signIn,
    follow() {
      const key = keys.read();
      if (key === (session?.key ?? null)) return;
      if (key === null) endSession(null);
      else startSession(key, true);
    },
  };
}
