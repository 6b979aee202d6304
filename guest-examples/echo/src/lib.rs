//! Functions that return their input. `oprc-bench` uses them to measure calls.

wit_bindgen::generate!({ path: "echo.wit", world: "echo" });

struct Echo;

impl Guest for Echo {
    fn echo(data: Vec<u8>) -> Vec<u8> {
        data
    }

    fn echo_text(text: String) -> String {
        text
    }

    fn nothing() {}
}

export!(Echo);
