import { useCallback } from "react";

/** The control that had the focus when its card left the page. */
let lost: { card: string; name: string | null } | undefined;

/**
 * Returns a ref for the element of a card. React replaces that element when the card is moved,
 * removed or restored, and the ref passes the focus on to the new element.
 */
export function useCardFocus(card: string) {
  return useCallback(
    (element: HTMLElement) => {
      if (lost?.card === card) {
        const same = element.querySelector<HTMLElement>(`[name="${lost.name}"]`);
        if (document.activeElement === document.body) {
          (same ?? element.querySelector("button"))?.focus();
        }
        lost = undefined;
      }
      return () => {
        const focused = document.activeElement;
        if (focused && element.contains(focused)) {
          lost = { card, name: focused.getAttribute("name") };
        }
      };
    },
    [card],
  );
}
