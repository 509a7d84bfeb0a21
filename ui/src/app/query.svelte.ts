import { reactive } from '../live/reactive.svelte.ts';
import { useRouter } from './context.ts';
import { changeQuery, type Params, readQuery, type ValuesOf } from './query-params.ts';

export interface Query<P extends Params> {
  readonly current: ValuesOf<P>;
  /** The current address with these changes, for a link. */
  href(changes: Partial<ValuesOf<P>>): string;
  /** Changes the address. By default it adds no history entry. It does nothing once the user has left the page. */
  set(changes: Partial<ValuesOf<P>>, how?: 'push' | 'replace'): void;
}

/** A page's filters, sort order and selection, stored in the address. Call it while the component initialises. */
export function useQuery<P extends Params>(params: P): Query<P> {
  const router = useRouter();
  const address = reactive(router.address);
  const { pathname } = router.address.get();
  // No `$derived`: a request may end after its component, and then read or change the query.
  let last: { search: string; values: ValuesOf<P> } | undefined;
  const href = (changes: Partial<ValuesOf<P>>): string => address.current.pathname + changeQuery(params, address.current.search, changes);
  return {
    get current() {
      const { search } = address.current;
      if (last?.search !== search) last = { search, values: readQuery(params, search) };
      return last.values;
    },
    href,
    set(changes, how = 'replace') {
      if (router.address.get().pathname === pathname) router.go(href(changes), how);
    },
  };
}
