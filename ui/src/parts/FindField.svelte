<script module lang="ts">
  let focusesOnMount = false;
  /** Sets whether the next field that is mounted takes the focus. A page renders its field only once its list has loaded. */
  export function focusNextField(enabled: boolean): void {
    focusesOnMount = enabled;
  }
</script>

<script lang="ts">
  import { onMount } from 'svelte';

  /** Filters a list as the user types. The shortcut `/` focuses it. */
  const { label, value, onfind }: { label: string; value: string; onfind: (find: string) => void } = $props();
  let field: HTMLInputElement;
  onMount(() => {
    if (focusesOnMount) field.focus();
    focusesOnMount = false;
  });
</script>

<input bind:this={field} type="search" {value} oninput={(event) => onfind(event.currentTarget.value)} aria-label={label} placeholder={label} aria-keyshortcuts="/" autocomplete="off" spellcheck="false" />

<style>
  input {
    width: 232px;
    height: 28px;
    padding: 0 10px;
    font-size: var(--fs-1);
    background: var(--field);
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
  }
  /* Blue in some browsers. */
  input::-webkit-search-cancel-button {
    filter: grayscale(1);
  }
  @media (max-width: 640px) {
    input {
      width: 100%;
    }
  }
</style>
