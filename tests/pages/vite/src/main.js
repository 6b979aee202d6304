// oxlint-disable-next-line import/no-unassigned-import -- Vite links the style sheet
import "./style.css";

document.querySelector("h1").textContent = `Page ${location.pathname}`;

// Vite puts a module that is imported on demand into a file of its own.
const { askHandler } = await import("./api.js");
document.querySelector("p").textContent = await askHandler("Grüße from the handler");
