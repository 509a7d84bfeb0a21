import { createContext } from 'svelte';

import type { May } from './permissions.ts';
import type { Router } from './router.ts';
import type { Session } from './grid-connection.ts';
import type { Themes } from './theme.ts';

/** The contexts that App.svelte and Shell.svelte provide to every page. */
export const [useSession, provideSession] = createContext<Session>();
/** Tells whether the signed-in key may use an API route. */
export const [useMay, provideMay] = createContext<May>();
export const [useRouter, provideRouter] = createContext<Router>();
export const [useThemes, provideThemes] = createContext<Themes>();
/** Milliseconds since 1970, updated once a second. */
export const [useNow, provideNow] = createContext<{ readonly current: number }>();
