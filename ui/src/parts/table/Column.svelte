<script lang="ts">
  import { hasContext } from 'svelte';
  import type { HTMLTdAttributes } from 'svelte/elements';

  /** A column of a `DataTable`: its heading and its cell. Other attributes go to the cell. */
  interface Props extends Pick<HTMLTdAttributes, 'class' | 'style' | 'title' | 'children'> {
    name: string;
    /** The tooltip of the heading. */
    hint?: string;
    width?: string;
    /** A `header` names its row. Only screen readers get the heading of `actions`. */
    kind?: 'header' | 'number' | 'actions';
    desktopOnly?: boolean;
  }
  const { name, hint, width, kind, desktopOnly, class: own, children, ...cell }: Props = $props();
  const isHeading = hasContext('table-head');
  const shared = $derived({ n: kind === 'number', 'desktop-only': desktopOnly });
</script>

{#if isHeading}
  <th scope="col" class={shared} style:width title={hint}>{#if kind === 'actions'}<span class="hidden">{name}</span>{:else}{name}{/if}</th>
{:else if kind === 'header'}
  <th scope="row" class={[shared, own]} {...cell}>{@render children?.()}</th>
{:else if kind === 'actions'}
  <td class={[shared, own, 'row-actions']} {...cell}>{@render children?.()}</td>
{:else}
  <td data-label={name} class={[shared, own]} {...cell}>{@render children?.()}</td>
{/if}
